"""The settings of Sphinx."""

from docs._website import ROOT, api
from dynamo.release import VERSION

project = "dynamo-mapreduce"
release = VERSION
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.linkcode", "docs._website.extension"]

# Render Markdown the way code hosts such as GitHub do.
myst_heading_anchors = 6
myst_disable_syntax = ["myst_block_break", "myst_line_comment", "myst_target"]
smartquotes = False
highlight_language = "text"
# The option lists in generated pages need these extensions.
myst_enable_extensions = ["attrs_block", "deflist"]

add_module_names = False
python_use_unqualified_type_names = True
maximum_signature_line_length = 95
toc_object_entries_show_parents = "hide"
linkcode_resolve = api.link_to_source

html_theme = "furo"
html_title = f"{project} {release}"
html_static_path = ["static"]
html_css_files = ["manual.css"]
html_js_files = ["manual.js"]
html_search_scorer = str(ROOT / "docs/_website/scorer.js")
html_copy_source = False
html_show_copyright = False
html_domain_indices = False
html_use_index = False
