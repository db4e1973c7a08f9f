package server

import (
	"context"
	"maps"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3api/utils"

	base "github.com/versity/versitygw/backend"

	"github.com/gofs/gofs/s3/bucket"
)

// Some SDKs move the headers of a presigned request into its query, where the signature covers them, and where s3api
// does not look for them.

// addQuery adds the metadata and tags in a request's query to meta. The signature of a form does not cover that.
func addQuery(ctx context.Context, meta *bucket.Meta) (err error) {
	if ctx.Value(string(utils.ContextKeyObjectPostResult)) != nil {
		return nil
	}
	for name, value := range wire(ctx).QueryArgs().All() {
		option, isOption := amzOption(name)
		if key, ok := strings.CutPrefix(option, "meta-"); ok && isOption {
			user := map[string]string{key: string(value)}
			maps.Copy(user, meta.User)
			meta.User = user
		} else if option == "tagging" && isOption {
			meta.Tags, err = base.ParseObjectTags(string(value))
		}
	}
	return err
}

// checksumInQuery returns the checksum in a request's query, or zero. The SDK for JavaScript puts the CRC32 of an empty
// body into every URL for an upload, which is no claim about the real one.
func checksumInQuery(ctx context.Context) bucket.Checksum {
	for name, value := range wire(ctx).QueryArgs().All() {
		option, _ := amzOption(name)
		if of, ok := strings.CutPrefix(option, "checksum-"); ok && string(value) != "AAAAAA==" {
			for _, algorithm := range types.ChecksumAlgorithm("").Values() {
				if strings.EqualFold(of, string(algorithm)) {
					return bucket.Checksum{Algorithm: algorithm, Value: string(value)}
				}
			}
		}
	}
	return bucket.Checksum{}
}
