package web

import (
	"context"
	"net/http"
	"reflect"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// operations is the API. A read-only login may use each GET, so a GET must not change anything or show a secret.
func operations() []*operation {
	return []*operation{
		op("GET /health?fresh", mgmt.PoolHealth, "Show health"),
		op("GET /activity?volume&interval&sort&rows", mgmt.PoolActivity, "Watch activity"),
		op("GET /activity/history?volume&span", mgmt.PoolHistory, "Show past activity"),
		op("GET /jobs", mgmt.JobList, "List jobs"),
		op("GET /jobs/history?name", mgmt.JobHistory, "List finished jobs"),
		op("GET /volumes/{name}/jobs/{job}?what=status", mgmt.JobControl, "Show job"),
		op("POST /volumes/{name}/jobs/{job}", mgmt.JobControl, "Control job").choose("what", "pause", "resume", "stop"),
		op("GET /plan", mgmt.PoolPlan, "List repairs"),
		op("GET /export", mgmt.PoolExport, "Export pool as file"),
		op("GET /level", mgmt.PoolLevel, "Show feature level"),
		op("POST /level", mgmt.PoolRaiseLevel, "Raise feature level"),
		op("GET /events?after&volume&last&wait", mgmt.EventList, "List events"),
		op("GET /webhooks", mgmt.WebhookList, "List webhooks"),
		op("POST /webhooks", mgmt.WebhookAdd, "Add webhook"),
		op("POST /webhooks/{name}/test", mgmt.WebhookTest, "Test webhook"),
		op("DELETE /webhooks/{name}", mgmt.WebhookRemove, "Remove webhook"),
		op("GET /audit", mgmt.AuditList, "List audit trail"),
		op("GET /logins", mgmt.LoginList, "List logins"),
		op("GET /capacity?replica&arbiter&redundancy&tags&zones&strictZones", mgmt.VolumeCapacity,
			"Show largest possible new volume"),

		op("GET /node", mgmt.NodeInfo, "Show this node"),
		op("POST /cluster/rekey", mgmt.ClusterRekey, "Give pool new secret"),
		op("POST /cluster/recover", mgmt.ClusterRecover, "Recover pool without majority"),
		op("GET /peers", mgmt.PoolList, "List peers"),
		op("POST /peers", mgmt.PeerProbe, "Probe peer"),
		op("POST /node/accept", mgmt.PeerAccept, "Accept probes for an hour"),
		op("POST /peers/invitations", mgmt.PeerInvite, "Invite peer"),
		op("POST /peers/renames", mgmt.PeerRename, "Rename peers"),
		op("PATCH /peers/{hostname}", mgmt.PeerSet, "Change peer"),
		op("GET /peers/{name}/maintenance", mgmt.PeerReadiness, "Check whether peer can stop"),
		op("POST /peers/{name}/maintenance", mgmt.PeerMaintenance, "Control maintenance").choose("what", "on", "off"),
		op("POST /peers/{name}/restart", mgmt.PeerRestart, "Restart peer in maintenance"),
		op("DELETE /peers/{hostname}?force", mgmt.PeerDetach, "Detach peer"),

		op("GET /addresses", mgmt.AddressList, "List floating addresses"),
		op("POST /addresses", mgmt.AddressAdd, "Add floating address"),
		op("DELETE /addresses/{name}", mgmt.AddressRemove, "Remove floating address"),

		op("GET /s3", mgmt.S3Overview, "Show S3 servers"),
		op("GET /s3/buckets", mgmt.BucketList, "List S3 buckets"),
		op("POST /s3/buckets", mgmt.BucketCreate, "Create S3 bucket"),
		op("PATCH /s3/buckets/{name}", mgmt.BucketSet, "Change S3 bucket").choose("what", mgmt.BucketPublic,
			mgmt.BucketPrivate),
		op("DELETE /s3/buckets/{name}", mgmt.BucketDelete, "Delete S3 bucket"),
		op("GET /s3/keys", mgmt.KeyList, "List S3 keys"),
		op("POST /s3/keys", mgmt.KeyCreate, "Create S3 key"),
		op("PATCH /s3/keys/{name}", mgmt.KeySet, "Change S3 key"),
		op("DELETE /s3/keys/{name}", mgmt.KeyRevoke, "Revoke S3 key"),

		op("GET /clients", mgmt.ClientList, "List clients"),
		op("GET /clients/invitations", mgmt.ClientInvitations, "List unused invitations"),
		op("POST /clients", mgmt.ClientInvite, "Invite client"),
		op("DELETE /clients/{name}", mgmt.ClientRevoke, "Revoke client"),

		op("GET /devices", mgmt.DeviceList, "List devices"),
		op("GET /empty-disks", mgmt.DeviceFind, "List empty disks"),
		op("POST /devices", mgmt.DeviceAdd, "Add device"),
		op("PATCH /devices/{device}", mgmt.DeviceSet, "Change device"),
		op("POST /devices/{name}/drain", mgmt.DeviceDrain, "Drain device"),
		op("DELETE /devices/{device}?force", mgmt.DeviceRemove, "Remove device"),

		op("GET /snapshots?volume", mgmt.SnapshotList, "List snapshots"),
		op("POST /snapshots", mgmt.SnapshotCreate, "Create snapshot"),
		op("GET /snapshots/{name}/status", mgmt.SnapshotStatus, "Show snapshot status"),
		op("DELETE /snapshots/{name}", mgmt.SnapshotDelete, "Delete snapshot"),
		op("POST /snapshots/{name}/activate", mgmt.SnapshotActivate, "Activate snapshot"),
		op("POST /snapshots/{name}/deactivate", mgmt.SnapshotDeactivate, "Deactivate snapshot"),
		op("POST /snapshots/{name}/restore", mgmt.SnapshotRestore, "Restore snapshot"),
		op("POST /volumes/{name}/cancel-restore", mgmt.SnapshotCancelRestore, "Cancel snapshot restore"),
		op("POST /snapshots/{source}/clone", mgmt.SnapshotClone, "Clone snapshot"),
		op("POST /snapshots/{from}/diff", mgmt.SnapshotDiff, "Compare snapshots"), // not GET: it shows file names
		op("GET /snapshot-config?name", mgmt.SnapshotShowConfig, "Show snapshot settings"),
		op("PATCH /snapshot-config", mgmt.SnapshotSetConfig, "Change snapshot settings"),
		op("GET /volumes/{name}/schedules", mgmt.ScheduleList, "List snapshot schedules"),
		op("PUT /volumes/{volume}/schedules/{name}", mgmt.ScheduleSet, "Set snapshot schedule"),
		op("DELETE /volumes/{volume}/schedules/{name}", mgmt.ScheduleDelete, "Delete snapshot schedule"),

		op("GET /geo-replication?name&peer", mgmt.GeoStatus, "List replication sessions"),
		op("POST /volumes/{name}/geo-replication", mgmt.GeoControl, "Control replication session").choose("what",
			"invite", "create", "start", "pause", "resume", "stop", "delete", "config", "promote", "reverse", "verify",
			"resync", "revoke"),

		op("GET /volumes", mgmt.VolumeInfo, "List volumes"),
		op("POST /volumes", mgmt.VolumeProvision, "Create volume by size"),
		oneVolume(op("GET /volumes/{name}", mgmt.VolumeInfo, "Show volume")),
		op("PUT /volumes/{name}", mgmt.VolumeCreate, "Create volume from bricks"),
		op("DELETE /volumes/{name}", mgmt.VolumeDelete, "Delete stopped volume"),
		op("POST /volumes/{name}/destroy", mgmt.VolumeDestroy, "Destroy sized volume with its files"),
		op("POST /volumes/{name}/start", mgmt.VolumeStart, "Start volume"),
		op("POST /volumes/{name}/stop", mgmt.VolumeStop, "Stop volume"),
		op("POST /volumes/{name}/expand", mgmt.VolumeExpand, "Expand volume"),
		op("POST /volumes/{source}/clone", mgmt.VolumeClone, "Clone volume"),
		op("GET /volumes/{name}/status?brick&detail&view", mgmt.VolumeStatus, "Show volume status"),

		op("GET /volumes/{name}/options?key=all", mgmt.VolumeGet, "List options"),
		op("GET /volumes/{name}/options/{key}", mgmt.VolumeGet, "Show option"),
		op("PATCH /volumes/{name}/options", mgmt.VolumeSet, "Set options"),
		op("DELETE /volumes/{name}/options?force", mgmt.VolumeReset, "Reset all options"),
		op("DELETE /volumes/{name}/options/{key}?force", mgmt.VolumeReset, "Reset option"),

		op("GET /volumes/{name}/quota?paths", mgmt.QuotaList, "List quotas"),
		op("POST /volumes/{name}/quota", mgmt.VolumeQuota, "Change quotas").choose("op", mgmt.QuotaEnable,
			mgmt.QuotaDisable, mgmt.QuotaLimitUsage, mgmt.QuotaLimitObjects, mgmt.QuotaRemove, mgmt.QuotaRemoveObjects,
			mgmt.QuotaRecount, mgmt.QuotaDefaultUsage, mgmt.QuotaDefaultObjects, mgmt.QuotaRemoveDefault,
			mgmt.QuotaRemoveDefaultObjects),

		op("POST /volumes/{name}/trash/list", mgmt.TrashList, "List deleted files"), // not GET: it shows file names
		op("POST /volumes/{name}/trash", mgmt.TrashChange, "Restore or remove deleted files").choose("what", "restore",
			"empty"),

		op("POST /volumes/{name}/add-brick", mgmt.VolumeAddBrick, "Add bricks"),
		op("POST /volumes/{name}/remove-brick", mgmt.VolumeRemoveBrick, "Remove bricks").
			choose("what", "start", "stop", "status", "commit", "force"),
		op("POST /volumes/{name}/replace-brick?what=replace", mgmt.VolumeReplaceBrick, "Replace brick"),
		op("POST /volumes/{name}/reset-brick", mgmt.VolumeReplaceBrick, "Reset brick").
			choose("what", "start", "commit"),
		op("GET /volumes/{name}/rebalance?what=watch", mgmt.VolumeRebalance, "Show rebalance or drain"),
		op("POST /volumes/{name}/rebalance", mgmt.VolumeRebalance, "Control rebalance").
			choose("what", "start", "fix-layout", "stop", "pause", "resume", "throttle"),

		op("GET /volumes/{name}/heal?what=info&brick&info.entries&info.split", mgmt.VolumeHeal, "Show heal info"),
		op("GET /volumes/{name}/heal/statistics?what=stats&brick", mgmt.VolumeHeal, "Show heal statistics"),
		op("POST /volumes/{name}/heal", mgmt.VolumeHeal, "Heal now").choose("what", "index", "full"),
		op("POST /volumes/{name}/split-brain?what=resolve", mgmt.VolumeHeal, "Resolve split brain").
			choose("resolve.how", "bigger-file", "latest-mtime", "source-brick"),

		op("GET /volumes/{name}/bitrot?what=status", mgmt.VolumeBitrot, "Show scrub status"),
		op("POST /volumes/{name}/bitrot", mgmt.VolumeBitrot, "Control checksums and scrubs").
			choose("what", "enable", "disable", "ondemand", "pause", "resume", "scrub-throttle", "scrub-frequency"),

		op("GET /volumes/{name}/profile?op=info&peek=true", mgmt.VolumeProfile, "Show profile"),
		op("POST /volumes/{name}/profile", mgmt.VolumeProfile, "Control profile").choose("op", "start", "stop", "info"),
		op("POST /volumes/{name}/top", mgmt.VolumeTop, "Rank files").
			choose("kind", "open", "read", "write", "opendir", "readdir", "read-perf", "write-perf", "clear"),
		op("POST /volumes/{name}/statedump", mgmt.VolumeStatedump, "Dump state"),
		op("POST /volumes/{name}/clear-locks", mgmt.VolumeClearLocks, "Clear locks").
			choose("kind", "inode", "entry", "posix"),
		op("POST /volumes/{name}/barrier", mgmt.VolumeBarrier, "Control barrier").choose("op", "enable", "disable"),
		op("POST /volumes/{name}/rotate-log", mgmt.VolumeLogRotate, "Rotate logs"),
		op("POST /volumes/{name}/sync", mgmt.VolumeSync, "Sync configuration"),
	}
}

// An operation is one verb at one path. Its parameters are fields of the method's request, by their names in JSON.
type operation struct {
	verb, path, summary string
	inPath, query       []string
	fixed               map[string]string
	choice              string // a field that must be one of choices; "": none
	choices             []string

	method         string
	request, reply reflect.Type
	call           func(ctx context.Context, routes mgmt.Routes, request any) (any, error)
}

// op makes an operation of a pattern: VERB /path/{field}?field&field=FIXED.
func op[Q, R any](pattern string, m mgmt.Method[Q, R], summary string) *operation {
	verb, path, _ := strings.Cut(pattern, " ")
	path, query, _ := strings.Cut(path, "?")
	o := &operation{verb: verb, path: "/v1" + path, summary: summary, fixed: map[string]string{},
		method: m.Name, request: reflect.TypeFor[Q](), reply: reflect.TypeFor[R]()}
	o.call = func(ctx context.Context, routes mgmt.Routes, q any) (any, error) {
		return m.Here(ctx, routes, q.(*Q))
	}
	for part := range strings.SplitSeq(path, "/") {
		if strings.HasPrefix(part, "{") {
			o.inPath = append(o.inPath, strings.Trim(part, "{}"))
		}
	}
	for part := range strings.SplitSeq(query, "&") {
		if name, value, fixed := strings.Cut(part, "="); fixed {
			o.fixed[name] = value
		} else if name != "" {
			o.query = append(o.query, name)
		}
	}
	return o
}

// choose says which words a field takes.
func (o *operation) choose(field string, words ...string) *operation {
	o.choice, o.choices = field, words
	return o
}

func (o *operation) hasBody() bool { return o.verb != http.MethodGet && o.verb != http.MethodDelete }

// oneVolume makes an operation of mgmt.VolumeInfo answer with the volume instead of a list.
func oneVolume(o *operation) *operation {
	o.reply = reflect.TypeFor[mgmt.Volume]()
	o.call = func(ctx context.Context, routes mgmt.Routes, request any) (any, error) {
		q := request.(*mgmt.NameReq)
		list, err := mgmt.VolumeInfo.Here(ctx, routes, q)
		if err != nil {
			return nil, err
		}
		if len(list) != 1 || list[0].Name != q.Name { // it was "all"
			return nil, store.NoVolume(q.Name)
		}
		return list[0], nil
	}
	return o
}
