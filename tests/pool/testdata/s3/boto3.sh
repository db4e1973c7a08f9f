. "$(dirname "$0")/common.sh"
make_tree tree
AWS_CA_BUNDLE=$CA python "$(dirname "$0")/with_boto3.py"
diff -r tree back
no_files "$FILES/tree"
