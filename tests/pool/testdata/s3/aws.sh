. "$(dirname "$0")/common.sh"
export AWS_CA_BUNDLE=$CA AWS_ENDPOINT_URL=https://$FIRST
other() { aws --endpoint-url "https://$SECOND" "$@"; }

make_tree tree
aws s3 ls | grep ' photos$'
aws s3 sync --no-progress tree s3://photos/tree
diff -r tree "$FILES/tree"
silent other s3 sync tree s3://photos/tree
other s3api head-object --bucket photos --key tree/large --query ETag | grep -e '-3'
other s3api head-object --bucket photos --key tree/plain --checksum-mode ENABLED | grep ChecksumCRC

echo 'from the mount' | tee tree/note >"$FILES/tree/note"
other s3 sync --no-progress s3://photos/tree back
diff -r tree back
other s3 ls s3://photos/tree/ | grep 'PRE a b/'

aws s3 cp --no-progress --recursive s3://photos/tree s3://photos/copy
diff -r tree "$FILES/copy"
aws s3 mv --no-progress 's3://photos/copy/a+b=c&d' 's3://photos/copy/moved here'
cmp 'tree/a+b=c&d' "$FILES/copy/moved here"
cat tree/large | aws s3 cp - s3://photos/piped
other s3 cp s3://photos/piped - | cmp tree/large

url=$(aws s3 presign 's3://photos/tree/a b/two  spaces')
download "$url" | cmp 'tree/a b/two  spaces'
fails download "${url/two/one}"

rm -r tree/a
aws s3 sync --no-progress --delete tree s3://photos/tree
no_files "$FILES/tree/a"
other s3 rm --recursive s3://photos
silent aws s3 ls s3://photos
no_files "$FILES/tree"
