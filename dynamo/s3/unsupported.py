"""S3 calls for features that the gateway's files and buckets never have, such as tags.

Clients make these calls before they copy or delete, so the gateway answers that there are
no such tags or settings instead of refusing the call.
"""

from dynamo.s3 import buckets, documents, objects
from dynamo.s3.bodies import Steps
from dynamo.s3.call import Call, Run
from dynamo.s3.documents import elements
from dynamo.s3.errors import S3Error, not_implemented
from dynamo.s3.messages import Reply


def get_tags(call: Call) -> Reply:
    _require(call)
    return documents.reply("Tagging", TagSet=elements())


def put_tags(call: Call) -> Steps[Reply]:
    document = documents.parse((yield from documents.receive(call.body)), "Tagging")
    if document.find("TagSet/*") is not None:
        raise not_implemented("tags")
    _require(call)
    return Reply()


def delete_tags(call: Call) -> Reply:
    _require(call)
    return Reply(204)


def list_annotations(call: Call) -> Reply:
    _require(call)
    where = {"Bucket": call.request.bucket, "Key": call.request.key}
    return documents.reply("ListObjectAnnotationsOutput", **where, AnnotationCount=0)


def setting(code: str, what: str) -> Run:
    """Return a handler for reading a bucket setting that the gateway does not have.

    The handler raises `code`, the error by which S3 reports that this setting was never set.
    """

    def get(call: Call) -> Reply:
        _require(call)
        raise S3Error(code, f"buckets have no {what} here")

    return get


def _require(call: Call) -> None:
    """Raise `S3Error` unless the bucket or object that the request names exists."""
    if call.request.key:
        objects.find(call.store, call.request.bucket, call.request.key)
    else:
        buckets.require(call.store, call.request.bucket)
