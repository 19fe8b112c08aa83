"""Shared command-line options that do not depend on a cluster."""

from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

CONTEXT_SETTINGS = {"help_option_names": ["-h", "--help"], "max_content_width": 100}

details_option = click.option(
    "--details", is_flag=True, help="At the end, also show stages, usage and all counters."
)
json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")
hide_s3_option = click.option(
    "--hide-s3",
    is_flag=True,
    help="Omit the S3 gateway's internal files (.s3-folder, .s3-uploads).",
)


def local_files(
    ctx: click.Context, parameter: click.Parameter, incomplete: str
) -> "list[CompletionItem]":
    """Tell the shell to complete an argument with local file names."""
    from click.shell_completion import CompletionItem

    return [CompletionItem(incomplete, type="file")]
