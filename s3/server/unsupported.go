package server

import (
	"cmp"
	"strings"

	"github.com/gofiber/fiber/v3"
	"github.com/versity/versitygw/s3api/controllers"
)

const noEncryption = "Objects are plain files, which gofs does not encrypt. Encrypt in the client, or the disks."

// refuseUnsupported answers the requests that ask for something which s3api would pass over in silence. A presigned
// request has its headers in the query.
func (s *Server) refuseUnsupported() fiber.Handler {
	return controllers.WrapMiddleware(func(ctx fiber.Ctx) error {
		bucket, _, _ := strings.Cut(strings.TrimPrefix(ctx.Path(), "/"), "/")
		def := s.pool.Load().buckets[bucket]
		public, why := def != nil && def.Public, ""
		check := func(name, value []byte) bool {
			if len(name) > 6 && strings.EqualFold(string(name[:6]), "x-amz-") {
				why = cmp.Or(why, unsupported(strings.ToLower(string(name[6:])), string(value), public))
			}
			return true
		}
		ctx.Request().Header.All()(check)
		ctx.Request().URI().QueryArgs().All()(check)
		if why != "" {
			return notImplemented(why)
		}
		return nil
	}, nil, nil)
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
	case name == "write-offset-bytes", name == "rename-source":
		return "Objects can be appended to or renamed only through a mount."
	}
	return ""
}
