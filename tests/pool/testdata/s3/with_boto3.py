"""Uses the bucket photos as a Python application does. boto3.sh runs it."""

import os
import ssl
import urllib.request
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

BUCKET = "photos"
FILES = Path(os.environ["FILES"])
first, second = (boto3.client("s3", endpoint_url="https://" + os.environ[node]) for node in ("FIRST", "SECOND"))


def equal(got, want):
    assert got == want, f"{got!r:.500} is not {want!r:.500}"


def refused(code, call, **arguments):
    try:
        call(Bucket=BUCKET, **arguments)
    except ClientError as error:
        equal(error.response["Error"]["Code"], code)
    else:
        raise AssertionError(f"{arguments} has succeeded, instead of {code}")


def read(key, **arguments):
    return second.get_object(Bucket=BUCKET, Key=key, **arguments)["Body"].read()


def listed():
    pages = second.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, PaginationConfig={"PageSize": 4})
    return [entry["Key"] for page in pages for entry in page.get("Contents", [])]


def tree_goes_both_ways():
    keys = sorted(str(path) for path in Path("tree").rglob("*") if path.is_file())
    for key in keys:
        first.upload_file(key, BUCKET, key)
        equal((FILES / key).read_bytes(), Path(key).read_bytes())
    equal(listed(), keys)
    for key in keys:
        target = Path("back", key.removeprefix("tree/"))
        target.parent.mkdir(parents=True, exist_ok=True)
        with target.open("wb") as file:  # download_file makes the name longer
            second.download_fileobj(BUCKET, key, file)


def checksums_come_in_trailers():
    sent = {}
    first.meta.events.register("before-send.s3.PutObject", lambda request, **_: sent.update(request.headers))
    put = first.put_object(Bucket=BUCKET, Key="summed", Body=b"0123456789")
    assert "x-amz-trailer" in map(str.lower, sent), sent
    got = second.get_object(Bucket=BUCKET, Key="summed")
    equal((got["ChecksumCRC32"], got["Body"].read()), (put["ChecksumCRC32"], b"0123456789"))
    equal(got.get("ContentEncoding"), None)
    equal(read("summed", Range="bytes=2-4"), b"234")
    refused("BadDigest", first.put_object, Key="summed", Body=b"other", ChecksumCRC32=put["ChecksumCRC32"])
    equal(read("summed"), b"0123456789")


def copies_keep_metadata():
    first.put_object(Bucket=BUCKET, Key="page", Body=b"<p>", ContentType="text/html", Metadata={"a": "b"}, Tagging="c=d")
    first.copy({"Bucket": BUCKET, "Key": "page"}, BUCKET, "copy")
    head = second.head_object(Bucket=BUCKET, Key="copy")
    equal((head["ContentType"], head["Metadata"]), ("text/html", {"a": "b"}))
    equal(second.get_object_tagging(Bucket=BUCKET, Key="copy")["TagSet"], [{"Key": "c", "Value": "d"}])
    first.copy({"Bucket": BUCKET, "Key": "tree/large"}, BUCKET, "large copy")
    equal(read("large copy"), Path("tree/large").read_bytes())


def conditions_hold():
    etag = first.put_object(Bucket=BUCKET, Key="lock", Body=b"1", IfNoneMatch="*")["ETag"]
    refused("PreconditionFailed", second.put_object, Key="lock", Body=b"2", IfNoneMatch="*")
    second.put_object(Bucket=BUCKET, Key="lock", Body=b"3", IfMatch=etag)
    refused("PreconditionFailed", first.delete_object, Key="lock", IfMatch=etag)
    equal(read("lock"), b"3")


def urls_are_presigned():
    # Unless it is told, boto3 presigns with signature version 2, which Amazon's newer regions refuse too.
    signer = boto3.client("s3", endpoint_url=first.meta.endpoint_url, config=Config(signature_version="s3v4"))
    trust = ssl.create_default_context(cafile=os.environ["CA"])
    trust.verify_flags |= ssl.VERIFY_X509_STRICT  # the default from Python 3.13

    def call(method, data=None):
        url = signer.generate_presigned_url(method.lower() + "_object", {"Bucket": BUCKET, "Key": "signed é+"})
        return urllib.request.urlopen(urllib.request.Request(url, data, method=method), context=trust).read()

    call("PUT", b"by a browser")
    equal(call("GET"), b"by a browser")


def all_is_deleted():
    reply = first.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in listed()]})
    equal((reply.get("Errors"), listed()), (None, []))
    refused("NoSuchKey", second.get_object, Key="tree/plain")


tree_goes_both_ways()
checksums_come_in_trailers()
copies_keep_metadata()
conditions_hold()
urls_are_presigned()
all_is_deleted()
