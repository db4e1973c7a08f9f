. "$(dirname "$0")/common.sh"
export RESTIC_CACERT=$CA RESTIC_PASSWORD=secret RESTIC_REPOSITORY=s3:https://$FIRST/photos/restic
other() { restic --repo "s3:https://$SECOND/photos/restic" "$@"; }

make_tree tree
restic init
restic backup tree
head -c 3000000 /dev/urandom >tree/large
other backup tree
restic forget --keep-last 1 --prune
other check --read-data
other restore latest --target back
diff -r tree back/tree
restic --repo "$FILES/restic" check --read-data
no_files "$FILES/restic/locks"
