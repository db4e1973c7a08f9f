package buckets

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// The lengths of new credentials are those of Amazon's, which some applications insist on.
const idLength, secretLength = 20, 40

// createKey answers mgmt.KeyCreate.
func (sv *Service) createKey(ctx context.Context, q *mgmt.KeyReq) (*mgmt.NewKey, error) {
	s, err := sv.current(ctx)
	if err != nil {
		return nil, err
	}
	k := &store.S3Key{Name: q.Name, ID: q.ID, Secret: q.Secret, Created: now(), Buckets: q.Buckets,
		ReadOnly: q.ReadOnly}
	if k.ID == "" && k.Secret == "" {
		k.ID, k.Secret = ("GF" + rand.Text())[:idLength], (rand.Text() + rand.Text())[:secretLength]
	} else if err := CheckCredentials(k.ID, k.Secret); err != nil {
		return nil, err
	}
	owner, err := LookUpUser(q.User)
	if err != nil {
		return nil, err
	}
	k.UID, k.GID = owner.UID, owner.GID
	r, err := sv.grant(ctx, command(&store.ChangeS3{AddKey: k}, keyEvent(k.Name, "has been created")))
	if err != nil {
		return nil, err
	}
	k.Buckets = append([]string{}, slices.Compact(slices.Sorted(slices.Values(k.Buckets)))...)
	if q.Secret != "" {
		k.Secret = ""
	}
	return &mgmt.NewKey{S3Key: mgmt.S3Key(*k), S3Reply: *r, Endpoint: sv.endpoint(s),
		OwnCertificate: sv.Files != nil}, nil
}

// listKeys answers mgmt.KeyList.
func (sv *Service) listKeys(context.Context, *mgmt.None) ([]mgmt.S3Key, error) {
	list := []mgmt.S3Key{}
	for _, k := range sv.Pool.State().S3Keys {
		k.Secret = ""
		list = append(list, mgmt.S3Key(k))
	}
	return list, nil
}

// setKey answers mgmt.KeySet.
func (sv *Service) setKey(ctx context.Context, q *mgmt.KeySetReq) (*mgmt.S3Reply, error) {
	if q.Buckets == nil && q.ReadOnly == nil && q.User == "" {
		return nil, mgmt.BadRequest("there is nothing to change; give the buckets, read-only, read-write or a user")
	}
	s, err := sv.current(ctx)
	if err != nil {
		return nil, err
	}
	set := &store.SetS3Key{Name: q.Name, Buckets: q.Buckets, ReadOnly: q.ReadOnly}
	if q.User != "" {
		owner, err := LookUpUser(q.User)
		if err != nil {
			return nil, err
		}
		set.UID, set.GID = &owner.UID, &owner.GID
	}
	c := command(&store.ChangeS3{SetKey: set}, keyEvent(q.Name, "has been changed"))
	next, err := s.Apply(c)
	if err != nil {
		return nil, mgmt.Errorf("%v", err)
	} else if narrows(s.S3Key(q.Name), next.S3Key(q.Name)) {
		return sv.withdraw(ctx, c)
	}
	return sv.grant(ctx, c)
}

// narrows reports whether a key may no longer do something that it could.
func narrows(was, is *store.S3Key) bool {
	isLost := func(bucket string) bool { return !slices.Contains(is.Buckets, bucket) }
	return is.ReadOnly && !was.ReadOnly || is.UID != was.UID || is.GID != was.GID ||
		slices.ContainsFunc(was.Buckets, isLost)
}

// revokeKey answers mgmt.KeyRevoke.
func (sv *Service) revokeKey(ctx context.Context, q *mgmt.NameReq) (*mgmt.S3Reply, error) {
	if _, err := sv.current(ctx); err != nil {
		return nil, err
	}
	return sv.withdraw(ctx, command(&store.ChangeS3{RemoveKey: &q.Name}, keyEvent(q.Name, "has been revoked")))
}

func keyEvent(name, what string) store.Event {
	return store.Event{Kind: "s3-key", Subject: name, Message: "The S3 key " + name + " " + what + "."}
}
