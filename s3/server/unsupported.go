package server

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/gofiber/fiber/v3"
	"github.com/versity/versitygw/s3api/middlewares"
	"github.com/versity/versitygw/s3api/utils"
)

// s3api passes over what it does not know. It would store the body of "PUT /bucket/key?encryption" as the object, and
// confirm an upload without the ACL that it asks for. So those requests are refused first.

const noEncryption = "Objects are plain files, which gofs does not encrypt. Encrypt in the client, or the disks."

// knownArguments are those of a query that may come without a value.
const knownArguments = "acl attributes cors delete legal-hold lifecycle location object-lock ownershipControls " +
	"policy policyStatus retention tagging uploads versioning versions continuation-token delimiter encoding-type " +
	"key-marker marker prefix start-after upload-id-marker version-id-marker versionId uploadId partNumber"

func (s *Server) refuseUnsupported(ctx fiber.Ctx) error {
	bucket, key := target(ctx)
	public, why := s.pool.Load().isPublic(bucket), ""
	for name, value := range ctx.Request().Header.All() {
		if option, ok := amzOption(name); ok {
			why = cmp.Or(why, unsupported(option, string(value), public))
		}
	}
	isDownload := key != "" && (ctx.Method() == http.MethodGet || ctx.Method() == http.MethodHead)
	for name, value := range ctx.Request().URI().QueryArgs().All() {
		option, isOption := amzOption(name)
		switch {
		case isOption && (strings.HasPrefix(option, "copy-source") || strings.HasPrefix(option, "object-lock")):
			why = "Send " + string(name) + " as a header. In the query it would have no effect."
		case isOption:
			why = cmp.Or(why, unsupported(option, string(value), public))
		case string(name) == "select", // web pages add anything to the URL of a download, to get past a cache
			len(value) == 0 && !isDownload && !slices.Contains(strings.Fields(knownArguments), string(name)):
			why = "The request ?" + string(name) + " is not implemented."
		}
	}
	if why != "" {
		return notImplemented(why)
	}
	return nil
}

// target returns what the path of a request names. The key may still be encoded.
func target(ctx fiber.Ctx) (bucket, key string) {
	bucket, key, _ = strings.Cut(strings.TrimPrefix(ctx.Path(), "/"), "/")
	return bucket, key
}

// amzOption returns the NAME of x-amz-NAME, in lower case.
func amzOption(name []byte) (string, bool) {
	return strings.CutPrefix(strings.ToLower(string(name)), "x-amz-")
}

// refuseUnsupportedFields is refuseUnsupported for the fields of a form, if the request is one.
func (s *Server) refuseUnsupportedFields(ctx context.Context, bucket string) error {
	form, _ := ctx.Value(string(utils.ContextKeyObjectPostResult)).(middlewares.PostObjectResult)
	for name, value := range form.Fields {
		option, _ := amzOption([]byte(name))
		if why := unsupported(option, value, s.pool.Load().isPublic(bucket)); why != "" {
			return notImplemented(why)
		}
	}
	return nil
}

// unsupported says why a header x-amz-NAME cannot be obeyed in a bucket, or is "".
func unsupported(name, value string, public bool) string {
	switch {
	case strings.Contains(name, "server-side-encryption") && !strings.HasPrefix(name, "meta-"):
		return noEncryption
	case name == "acl" && value != "" && value != "private" && value != "bucket-owner-full-control" &&
		(value != "public-read" || !public), strings.HasPrefix(name, "grant-"):
		return "There are no ACLs. To let anybody read, run: gofs s3 bucket set NAME public"
	case name == "storage-class" && value != "" && value != "STANDARD":
		return "The only storage class is STANDARD."
	case name == "website-redirect-location" && value != "":
		return "Buckets are not served as websites."
	case name == "mfa":
		return "There is no MFA delete."
	case name == "write-offset-bytes", name == "rename-source":
		return "Objects can be appended to or renamed only through a mount."
	}
	return ""
}
