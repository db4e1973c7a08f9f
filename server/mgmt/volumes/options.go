package volumes

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/buckets"
	"github.com/gofs/gofs/server/mgmt/hooks"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// all stands for the whole cluster where a volume's name is expected.
const all = "all"

func (vs *Volumes) set(ctx context.Context, q *mgmt.SetReq) (*mgmt.SetReply, error) {
	if q.Name == all {
		return vs.setGlobals(ctx, q)
	}
	v, err := vs.current(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	c := &store.SetOptions{Name: q.Name}
	if c.Options, err = CheckSet(ctx, v, q.Options); err != nil {
		return nil, err
	}
	if err := vs.checkConsent(ctx, v, c.Options); err != nil {
		return nil, err
	}
	after := *v
	after.SetOptions(c.Options)
	if err := vs.checkNewPairs(ctx, v, &after); err != nil {
		return nil, err
	}
	events, err := vs.checkWORMChange(ctx, v, &after)
	if err != nil {
		return nil, err
	}
	commit := func() error { return vs.pool.Spread(ctx, &store.Command{SetOptions: c, Events: events}) }
	if err := hooks.Around(ctx, vs.pool, vs.log, hooks.OnSet(q), commit); err != nil {
		return nil, err
	}
	r := &mgmt.SetReply{Notes: notesOfIdle(c.Options)}
	if slices.ContainsFunc(c.Options, func(o store.Option) bool { return strings.HasPrefix(o.Key, volgen.Trash) }) {
		vs.startPurge(ctx, &after)
	}
	g := volfiles.Definition(&after)
	opens := slices.ContainsFunc(c.Options, func(o store.Option) bool { return o.Key == "auth.allow" })
	if note := volgen.OpenNote(g); opens && note != "" {
		r.Notes = append(r.Notes, note)
	}
	concernsNFS := func(o store.Option) bool { return o.Key == volgen.NFSDisable || o.Key == volgen.NFSAllow }
	if note := volgen.NFSNote(g); note != "" && (opens || slices.ContainsFunc(c.Options, concernsNFS)) {
		r.Notes = append(r.Notes, note)
	}
	if volgen.CountMissing(g) {
		r.Notes = append(r.Notes, "cluster.quorum-type fixed means auto until cluster.quorum-count is set")
	}
	return r, nil
}

// CheckSet returns options as they are stored, or why v cannot have them.
func CheckSet(ctx context.Context, v *store.Volume, options []mgmt.Option) (out []store.Option, _ error) {
	g := volfiles.Definition(v)
	for _, o := range options {
		key, value, err := volgen.Check(g, o.Key, o.Value)
		if err == nil && (key == "auth.reject" || key == volgen.NFSReject && value != volgen.AllowNone) {
			err = knownHosts(ctx, value)
		}
		if err != nil {
			return nil, mgmt.Errorf("%v", err)
		}
		out = append(out, store.Option{Key: key, Value: value})
		g.Options[key] = value
	}
	if err := volgen.CheckTogether(g); err != nil {
		return nil, mgmt.Errorf("%v", err)
	}
	return out, nil
}

// notesOfIdle tells in one line which options change nothing. It also tells why, if the reason is the same for all.
func notesOfIdle(options []store.Option) []string {
	var keys, reasons []string
	for _, o := range options {
		if why := volgen.Idle(o.Key, o.Value); why != "" {
			keys = append(keys, o.Key)
			reasons = append(reasons, why)
		}
	}
	if keys == nil {
		return nil
	}
	note := "saved, but has no effect in gofs: " + strings.Join(keys, ", ")
	if slices.Sort(reasons); reasons[0] == reasons[len(reasons)-1] {
		note += " (" + reasons[0] + ")"
	}
	return []string{note}
}

// knownHosts refuses names in auth.reject that have no address. Bricks could not tell which clients they mean, and
// would refuse all.
func knownHosts(ctx context.Context, list string) error {
	for _, name := range volgen.HostNames(list) {
		if _, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name); err != nil {
			return fmt.Errorf("option auth.reject %s: cannot resolve %s, so it would not reject anyone. Use "+
				"addresses, or fix DNS", list, name)
		}
	}
	return nil
}

// get answers for an option of the whole pool with the pool's value, also if a volume is named.
func (vs *Volumes) get(_ context.Context, q *mgmt.GetReq) ([]mgmt.OptionValue, error) {
	ofPool := globals(vs.pool.State())
	values, err := vs.optionValues(q, ofPool)
	if err != nil {
		return nil, err
	}
	var out []mgmt.OptionValue
	for _, v := range values {
		if value, set := ofPool[v.Key]; set {
			v.Value, v.Default = value, false
		}
		out = append(out, mgmt.OptionValue{Key: v.Key, Value: v.Value, Default: v.Default,
			NoEffect: volgen.NoEffect(v.Key)})
	}
	return out, nil
}

// optionValues returns the options that q asks for. ofPool are those that are set for the whole pool.
func (vs *Volumes) optionValues(q *mgmt.GetReq, ofPool map[string]string) ([]volgen.Value, error) {
	if q.Name == all {
		values, err := volgen.Globals(ofPool, q.Key)
		if err != nil {
			return nil, mgmt.Errorf("%v", err)
		}
		return values, nil
	}
	v, err := vs.pool.Volume(q.Name)
	if err != nil {
		return nil, err
	}
	if q.Key == all {
		return volgen.List(volfiles.Definition(v)), nil
	}
	if one, ok := volgen.Get(volfiles.Definition(v), q.Key); ok {
		return []volgen.Value{one}, nil
	}
	if values, err := volgen.Globals(ofPool, q.Key); err == nil { // such as cluster.op-version, which no volume lists
		return values, nil
	}
	return nil, mgmt.Errorf("%s", volgen.Hint(q.Key))
}

// reset takes an option back to its default, or all that are set.
func (vs *Volumes) reset(ctx context.Context, q *mgmt.ResetReq) error {
	if q.Name == all {
		return vs.resetGlobals(ctx, q)
	}
	v, err := vs.current(ctx, q.Name)
	if err != nil {
		return err
	}
	if q.Key == "" || q.Key == all {
		var keys []string
		for _, o := range v.Options {
			ofTrash := v.Trashes && strings.HasPrefix(o.Key, volgen.Trash) // its files would expire, or be unguarded
			if !ofTrash && !volgen.Lasting(volfiles.Definition(v), o.Key) {
				keys = append(keys, o.Key)
			}
		}
		return vs.resetKeys(ctx, v, append(keys, "auth.allow"))
	}
	_, set := v.Option(q.Key)
	if err := volgen.RefuseGlobal(q.Key); err != nil && !set {
		return mgmt.Errorf("%v", err)
	}
	key, known := volgen.Resolve(q.Key)
	if !known || key == q.Key && !set && strings.HasPrefix(key, "user.") {
		return mgmt.Errorf("Option %s does not exist\n%s", q.Key, volgen.Hint(q.Key))
	}
	if key == volgen.Trash && v.Trashes && !q.Force { // anybody could write into a trash that clients do not guard
		_, err := vs.set(ctx, &mgmt.SetReq{Name: v.Name, Options: []mgmt.Option{{Key: key, Value: "off"}}})
		return err
	}
	return vs.resetKeys(ctx, v, []string{key})
}

// resetKeys removes options. Those of volgen.Closed get the value that a new volume has.
func (vs *Volumes) resetKeys(ctx context.Context, v *store.Volume, keys []string) error {
	closing := &store.SetOptions{Name: v.Name}
	for _, o := range volgen.Closed() {
		if slices.Contains(keys, o[0]) {
			keys = slices.DeleteFunc(keys, func(key string) bool { return key == o[0] })
			closing.Options = append(closing.Options, store.Option{Key: o[0], Value: o[1]})
		}
	}
	after := *v
	after.SetOptions(closing.Options)
	after.ResetOptions(keys)
	if err := volgen.CheckTogether(volfiles.Definition(&after)); err != nil {
		return mgmt.Errorf("%v", err)
	}
	if err := vs.checkNewPairs(ctx, v, &after); err != nil {
		return err
	}
	events, err := vs.checkWORMChange(ctx, v, &after)
	if err != nil {
		return err
	}
	return hooks.Around(ctx, vs.pool, vs.log, hooks.On(v.Name, hooks.Reset), func() error {
		if closing.Options != nil {
			if _, err := vs.pool.Commit(ctx, &store.Command{SetOptions: closing}); err != nil {
				return err
			}
		}
		return vs.pool.Spread(ctx, &store.Command{ResetOptions: &store.ResetOptions{Name: v.Name, Keys: keys},
			Events: events})
	})
}

// globals are the options of the whole pool that are set.
func globals(s *store.State) map[string]string {
	m := map[string]string{}
	for _, o := range s.Options {
		m[o.Key] = o.Value
	}
	return m
}

// setGlobals sets options of the whole pool: all of them or, if one is refused, none.
func (vs *Volumes) setGlobals(ctx context.Context, q *mgmt.SetReq) (*mgmt.SetReply, error) {
	c, set := &store.Command{}, globals(vs.pool.State())
	for _, o := range q.Options {
		key, value, err := volgen.CheckGlobal(set, o.Key, o.Value)
		if err = cmp.Or(err, volgen.CheckGlobalLevel(key, vs.pool.State().Level)); err != nil {
			return nil, mgmt.Errorf("%v", err)
		}
		set[key] = value
		c.SetGlobals = append(c.SetGlobals, store.Option{Key: key, Value: value})
	}
	concernsS3 := func(o store.Option) bool { return volgen.IsS3Option(o.Key) }
	r := &mgmt.SetReply{Notes: notesOfIdle(c.SetGlobals)}
	err := hooks.Around(ctx, vs.pool, vs.log, hooks.OnSet(q), func() error {
		index, err := vs.pool.Commit(ctx, c)
		if err == nil && slices.ContainsFunc(c.SetGlobals, concernsS3) {
			r.Notes = append(r.Notes, buckets.Await(ctx, vs.pool, index)...)
		}
		return err
	})
	return r, err
}

// resetGlobals takes one option of the whole pool, or with no key or all every one, back
// to its default.
func (vs *Volumes) resetGlobals(ctx context.Context, q *mgmt.ResetReq) error {
	c := &store.Command{}
	if q.Key != "" && q.Key != all {
		key, err := volgen.ResolveGlobal(q.Key)
		if err != nil {
			return mgmt.Errorf("%v", err)
		}
		c.ResetGlobals = []string{key}
	} else {
		for _, o := range vs.pool.State().Options {
			c.ResetGlobals = append(c.ResetGlobals, o.Key)
		}
	}
	if len(c.ResetGlobals) == 0 {
		return nil
	}
	return hooks.Around(ctx, vs.pool, vs.log, hooks.On(all, hooks.Reset), func() error {
		err := vs.pool.Spread(ctx, c)
		if err == nil && slices.ContainsFunc(c.ResetGlobals, volgen.IsS3Option) {
			buckets.Await(ctx, vs.pool, vs.pool.Index()) // doctor names a server that cannot listen
		}
		return err
	})
}
