"""A master whose workers are sandboxed does not access URLs on behalf of its callers."""

import contextlib
from functools import partial

import pytest

from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.errors import JobError
from tests.mapreduce.cluster.master.succession import SOURCE
from tests.mapreduce.sandboxes import needs_bwrap
from tests.mapreduce.specs import job_spec
from tests.support.running import running


@needs_bwrap
@pytest.mark.slow
def test_master_of_sandboxed_workers_refuses_urls_to_its_own_disk(tmp_path):
    config = write_config(
        tmp_path, nodes=1, masters=1, workers=1, worker_settings="sandbox = bwrap"
    )
    urls = [f"file://{tmp_path}", f"local://{tmp_path}/no*", f"simplecache::file://{tmp_path}/new"]
    specs = [job_spec(inputs=(url,)) for url in urls]
    specs += [job_spec(inputs=("range:1",), output=url) for url in urls]
    with (
        running(config),
        contextlib.closing(Connection(config.master_addresses.values())) as master,
    ):
        master.new_job(job_spec(inputs=("range:1",)), SOURCE)
        for call in master.new_job, master.submit_job, partial(master.new_job, replace=True):
            for spec in specs:
                with pytest.raises(JobError, match="run in a sandbox and can't reach the URL"):
                    call(spec, SOURCE)
