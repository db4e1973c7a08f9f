package server

import (
	"net/http"

	"github.com/gofiber/fiber/v3"
	"github.com/versity/versitygw/auth"
	"github.com/versity/versitygw/metrics"
	"github.com/versity/versitygw/s3api"
	"github.com/versity/versitygw/s3api/controllers"
	"github.com/versity/versitygw/s3api/middlewares"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/s3/bucket"
)

// lifecycleRoutes serves a bucket's lifecycle rules, for which s3api has no backend calls, with s3api's own steps.
func (b *backend) lifecycleRoutes(root middlewares.RootUserConfig, keys auth.IAMService) []s3api.Option {
	route := func(method, action string, serve controllers.Controller, body ...fiber.Handler) s3api.Option {
		steps := append([]fiber.Handler{
			middlewares.DecodeURL,
			middlewares.AuthorizePublicBucketAccess(b, action, auth.PutLifecycleConfigurationAction,
				auth.PermissionWrite, region, false),
			middlewares.VerifyPresignedV4Signature(root, keys, region, false),
			middlewares.VerifyV4Signature(root, keys, region, false, true, false),
		}, body...)
		return s3api.WithRoute(method, "/:bucket", middlewares.MatchQueryArgs("lifecycle"),
			middlewares.SetDefaultValues(root, region, true),
			controllers.ProcessHandlers(serve, action, &controllers.Services{MetricsManager: tally{b.s}}, steps...))
	}
	return []s3api.Option{
		route(http.MethodGet, metrics.ActionGetBucketLifecycleConfiguration, b.getLifecycle),
		route(http.MethodDelete, metrics.ActionDeleteBucketLifecycle, b.deleteLifecycle),
		route(http.MethodPut, metrics.ActionPutBucketLifecycleConfiguration, b.putLifecycle,
			middlewares.ReadRequestBody(middlewares.PutBucketCorsBodyLimit),
			middlewares.VerifyChecksums(false, true, false)),
	}
}

func (b *backend) getLifecycle(ctx fiber.Ctx) (*controllers.Response, error) {
	s, err := b.settings(ctx.RequestCtx(), ctx.Params("bucket"))
	if err != nil {
		return &controllers.Response{}, err
	} else if s.Lifecycle == "" {
		return &controllers.Response{}, s3err.APIError{Code: "NoSuchLifecycleConfiguration",
			Description: "The bucket has no lifecycle rules.", HTTPStatusCode: http.StatusNotFound}
	}
	ctx.Response().Header.SetContentType(fiber.MIMEApplicationXML)
	return &controllers.Response{Data: []byte(s.Lifecycle)}, nil
}

func (b *backend) putLifecycle(ctx fiber.Ctx) (*controllers.Response, error) {
	return &controllers.Response{}, b.setLifecycle(ctx, string(ctx.BodyRaw()))
}

func (b *backend) deleteLifecycle(ctx fiber.Ctx) (*controllers.Response, error) {
	return &controllers.Response{MetaOpts: &controllers.MetaOptions{Status: http.StatusNoContent}},
		b.setLifecycle(ctx, "")
}

func (b *backend) setLifecycle(ctx fiber.Ctx, rules string) error {
	return b.change(ctx.RequestCtx(), ctx.Params("bucket"), func(found *bucket.Bucket) error {
		return found.SetLifecycle(rules)
	})
}
