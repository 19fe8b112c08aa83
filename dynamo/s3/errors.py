"""S3 error codes, and the translation of the store's errors into them."""

from dynamo import errors

STATUS = {
    **dict.fromkeys(
        (
            "AuthorizationHeaderMalformed",
            "AuthorizationQueryParametersError",
            "BadDigest",
            "EntityTooLarge",
            "EntityTooSmall",
            "IncompleteBody",
            "InvalidArgument",
            "InvalidBucketName",
            "InvalidDigest",
            "InvalidPart",
            "InvalidPartOrder",
            "InvalidRequest",
            "InvalidURI",
            "KeyTooLongError",
            "MalformedXML",
            "MaxMessageLengthExceeded",
            "MetadataTooLarge",
            "RequestHeaderSectionTooLarge",
            "RequestTimeout",
            "XAmzContentSHA256Mismatch",
        ),
        400,
    ),
    "AccessDenied": 403,
    "InvalidAccessKeyId": 403,
    "QuotaExceeded": 403,
    "RequestTimeTooSkewed": 403,
    "SignatureDoesNotMatch": 403,
    "NoSuchBucket": 404,
    "NoSuchCORSConfiguration": 404,
    "NoSuchKey": 404,
    "NoSuchLifecycleConfiguration": 404,
    "NoSuchTagSet": 404,
    "NoSuchUpload": 404,
    "ObjectLockConfigurationNotFoundError": 404,
    "BucketNotEmpty": 409,
    "MissingContentLength": 411,
    "PreconditionFailed": 412,
    "InvalidRange": 416,
    "InternalError": 500,
    "NotImplemented": 501,
    "ServiceUnavailable": 503,
    "InsufficientStorage": 507,
}
"""The HTTP status of each S3 error code. Clients retry a request after 500 and 503."""

_CODES: tuple[tuple[type[errors.DynamoError], str], ...] = (
    (errors.NotPermitted, "AccessDenied"),
    (errors.OverQuota, "QuotaExceeded"),
    (errors.FileMissing, "NoSuchKey"),
    (errors.TooLarge, "EntityTooLarge"),
    (errors.BeingPublished, "ServiceUnavailable"),
    (errors.RequestError, "InvalidArgument"),
    (errors.ReadOnly, "InsufficientStorage"),
    (errors.CorruptData, "InternalError"),
    (errors.DynamoError, "ServiceUnavailable"),
)


class S3Error(Exception):
    """An error that is sent to the client as an S3 error reply.

    Clients act on `code` and display the message. `details` are additional XML elements.
    """

    def __init__(
        self,
        code: str,
        message: str,
        headers: dict[str, str] | None = None,
        details: dict[str, str] | None = None,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.status = STATUS[code]
        self.headers = headers or {}
        self.details = details or {}


def not_implemented(what: str) -> S3Error:
    text = f"this gateway does not support {what}; see docs/reference/s3-calls.md"
    return S3Error("NotImplemented", text)


def broken_body(why: str) -> S3Error:
    return S3Error("IncompleteBody", f"the body is broken: {why}; nothing was stored")


def translated(error: errors.DynamoError) -> S3Error:
    if isinstance(error, errors.BatchFailed):
        error = next(iter(error.failed.values()))
    return S3Error(next(code for kind, code in _CODES if isinstance(error, kind)), str(error))
