package server

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/auth"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/s3/bucket"
)

// s3api checks the locks before it asks for a deletion, but it is the bricks that enforce them. So a request to bypass
// governance mode passes s3api, and is refused all the same.

const noLegalHolds = "There are no legal holds. Extend the object's retention instead."

// checkMode refuses a mode of lock that the bucket's volume does not give. "" stands for any.
func (b *backend) checkMode(name, mode string) error {
	why := "Object lock needs WORM. On a server, run: gofs volume set VOLUME features.worm-object-lock on"
	if def := b.s.pool.Load().buckets[name]; def != nil && def.LockMode != "" {
		if mode == "" || mode == def.LockMode {
			return nil
		}
		why = "The locks on this bucket's volume have the mode " + def.LockMode + ", by its features.retention-mode."
	}
	return s3err.APIError{Code: "InvalidBucketState", Description: why, HTTPStatusCode: http.StatusConflict}
}

// retainUntil returns the end of the lock that an upload asks for, or zero.
func (b *backend) retainUntil(name string, mode types.ObjectLockMode, until *time.Time,
	hold types.ObjectLockLegalHoldStatus) (time.Time, error) {
	if hold == types.ObjectLockLegalHoldStatusOn {
		return time.Time{}, notImplemented(noLegalHolds)
	} else if mode == "" {
		return time.Time{}, nil
	}
	return *until, b.checkMode(name, string(mode))
}

func modeOf(r gofs.Retention) string {
	if r.Until.IsZero() {
		return ""
	} else if r.Compliance {
		return string(types.ObjectLockModeCompliance)
	}
	return string(types.ObjectLockModeGovernance)
}

func (b *backend) GetObjectLockConfiguration(ctx context.Context, name string) ([]byte, error) {
	none := s3err.GetBucketErr(s3err.ErrObjectLockConfigurationNotFound, name)
	def := b.s.pool.Load().buckets[name]
	if def == nil || def.LockMode == "" || signer(ctx).Access == "" {
		return nil, none
	}
	s, err := b.settings(ctx, name)
	if err != nil {
		return nil, err
	} else if s.Lock == nil {
		return nil, none
	}
	config := auth.BucketLockConfig{Enabled: true}
	if *s.Lock != (bucket.Lock{}) {
		config.DefaultRetention = &types.DefaultRetention{Mode: types.ObjectLockRetentionMode(def.LockMode),
			Days: optional(s.Lock.Days), Years: optional(s.Lock.Years)}
	}
	return json.Marshal(config)
}

func (b *backend) PutObjectLockConfiguration(ctx context.Context, name string, text []byte) error {
	config := auth.BucketLockConfig{}
	if err := json.Unmarshal(text, &config); err != nil {
		return err
	}
	period := cmp.Or(config.DefaultRetention, &types.DefaultRetention{})
	return b.change(ctx, name, func(found *bucket.Bucket) error {
		s, err := found.Settings()
		if err == nil && (s.Lock == nil || config.DefaultRetention != nil) { // a default can always be removed
			err = b.checkMode(name, string(period.Mode))
		}
		if err != nil {
			return err
		}
		return found.SetLock(bucket.Lock{Days: aws.ToInt32(period.Days), Years: aws.ToInt32(period.Years)})
	})
}

func (b *backend) GetObjectRetention(ctx context.Context, name, key, version string) ([]byte, error) {
	o, err := b.get(ctx, name, key, version, toRead)
	if err != nil {
		return nil, err
	}
	o.Close()
	if o.Retention.Until.IsZero() {
		return nil, s3err.GetAPIError(s3err.ErrNoSuchObjectLockConfiguration)
	}
	return json.Marshal(types.ObjectLockRetention{Mode: types.ObjectLockRetentionMode(modeOf(o.Retention)),
		RetainUntilDate: &o.Retention.Until})
}

func (b *backend) PutObjectRetention(ctx context.Context, name, key, version string, text []byte) error {
	retention, err := auth.ParseObjectLockRetentionOutput(text)
	if err != nil {
		return err
	}
	return b.change(ctx, name, func(found *bucket.Bucket) error {
		if _, err := auth.VerifyWriteObjectLock(ctx, b, name, true); err != nil {
			return err
		} else if err := b.checkMode(name, string(retention.Mode)); err != nil {
			return err
		}
		return found.Retain(own(key), version, *retention.RetainUntilDate)
	})
}

func (b *backend) GetObjectLegalHold(context.Context, string, string, string) (*bool, error) {
	return nil, s3err.GetAPIError(s3err.ErrNoSuchObjectLockConfiguration)
}

func (b *backend) PutObjectLegalHold(context.Context, string, string, string, bool) error {
	return notImplemented(noLegalHolds)
}
