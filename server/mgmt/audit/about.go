package audit

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// About tells whether a request belongs in the audit log, and what it is about: the volume or machine, and what is to
// be changed. Requests have secrets too, such as that of an invitation. So it reads only the fields that are named
// here.
func About(method string, request json.RawMessage) (about string, belongs bool) {
	var q struct {
		Name    string        `json:"name"`
		Host    string        `json:"hostname"`
		Address string        `json:"address"`
		Device  string        `json:"device"`
		Source  string        `json:"source"`
		Pool    string        `json:"pool"`
		What    string        `json:"what"`
		Op      string        `json:"op"`
		Path    string        `json:"path"`
		Kind    string        `json:"kind"`
		Job     string        `json:"job"`
		Value   string        `json:"value"`
		Brick   string        `json:"brick"`
		New     string        `json:"new"`
		Bricks  []string      `json:"bricks"`
		Options []mgmt.Option `json:"options"`
		Renames []mgmt.Rename `json:"renames"`

		Resolve mgmt.ResolveAsk `json:"resolve"`
	}
	switch method {
	case mgmt.PeerProbe.Name, mgmt.PeerDetach.Name, mgmt.PeerInvite.Name, mgmt.PeerUseInvitation.Name,
		mgmt.PeerAdmit.Name, mgmt.PeerJoin.Name, mgmt.ClusterRecover.Name, mgmt.ClusterRekey.Name,
		mgmt.ClientInvite.Name, mgmt.ClientAdmit.Name, mgmt.ClientCertify.Name, mgmt.ClientRevoke.Name,
		mgmt.VolumeCreate.Name, mgmt.VolumeStart.Name, mgmt.VolumeStop.Name, mgmt.VolumeDelete.Name,
		mgmt.DeviceAdd.Name, mgmt.DeviceSet.Name, mgmt.DeviceDrain.Name, mgmt.DeviceRemove.Name, mgmt.PeerSet.Name,
		mgmt.VolumeProvision.Name, mgmt.VolumeExpand.Name, mgmt.VolumeDestroy.Name, mgmt.VolumeClone.Name,
		mgmt.PeerConfirm.Name,
		mgmt.PeerReplace.Name, mgmt.PoolImport.Name, mgmt.PoolBackup.Name, mgmt.PoolRestore.Name,
		mgmt.PoolHandover.Name, mgmt.PeerAccept.Name, mgmt.PeerMaintenance.Name, mgmt.PeerRestart.Name,
		mgmt.WebhookAdd.Name, mgmt.WebhookRemove.Name, mgmt.WebhookTest.Name,
		mgmt.AddressAdd.Name, mgmt.AddressRemove.Name,
		mgmt.BucketCreate.Name, mgmt.BucketSet.Name, mgmt.BucketDelete.Name,
		mgmt.KeyCreate.Name, mgmt.KeySet.Name, mgmt.KeyRevoke.Name,
		mgmt.LoginCreate.Name, mgmt.LoginRevoke.Name, mgmt.PeerRename.Name, mgmt.VolumeQuota.Name,
		mgmt.VolumeSet.Name, mgmt.VolumeReset.Name, mgmt.VolumeClearLocks.Name, mgmt.VolumeBarrier.Name,
		mgmt.VolumeHeal.Name, mgmt.VolumeRebalance.Name, mgmt.VolumeProfile.Name, mgmt.VolumeStatedump.Name,
		mgmt.VolumeLogRotate.Name, mgmt.VolumeSync.Name, mgmt.JobControl.Name, mgmt.VolumeBitrot.Name,
		mgmt.SnapshotCreate.Name, mgmt.SnapshotActivate.Name, mgmt.SnapshotDeactivate.Name, mgmt.SnapshotDelete.Name,
		mgmt.SnapshotRestore.Name, mgmt.SnapshotCancelRestore.Name,
		mgmt.SnapshotClone.Name, mgmt.SnapshotSetConfig.Name, mgmt.ScheduleSet.Name,
		mgmt.ScheduleDelete.Name, mgmt.GeoControl.Name, mgmt.TrashChange.Name,
		mgmt.VolumeAddBrick.Name, mgmt.VolumeRemoveBrick.Name, mgmt.VolumeReplaceBrick.Name:
	default:
		return "", false
	}
	if json.Unmarshal(request, &q) != nil {
		return "", true // it was refused for that
	}
	if isQuery(method, q.What, q.Op) {
		return "", false
	}
	words := append([]string{q.Name, q.Host, q.Address, q.Device, q.Source, q.Pool, q.What, q.Op, q.Path, q.Kind,
		q.Job, q.Value, q.Resolve.How, q.Resolve.File, q.Brick, q.New}, q.Bricks...)
	for _, o := range q.Options {
		words = append(words, o.Key+"="+o.Value)
	}
	for _, r := range q.Renames {
		words = append(words, r.Old, r.New)
	}
	if method == mgmt.ClientInvite.Name {
		var grant mgmt.Grant
		if json.Unmarshal(request, &grant) == nil && grant != (mgmt.Grant{}) {
			words = append(words, grant.String())
		}
	}
	if of := new(mgmt.Schedule); strings.HasPrefix(method, "snapshot ") && json.Unmarshal(request, of) == nil {
		words = append(words, of.Volume, of.When)
	}
	if geo := new(mgmt.GeoReq); method == mgmt.GeoControl.Name && json.Unmarshal(request, geo) == nil {
		words = append(words, geo.Peer, geo.Snapshot)
	}
	if trash := new(mgmt.TrashReq); method == mgmt.TrashChange.Name && json.Unmarshal(request, trash) == nil {
		words = append(words, trashWords(trash)...)
	}
	if bucket := new(mgmt.BucketReq); method == mgmt.BucketCreate.Name && json.Unmarshal(request, bucket) == nil {
		words = bucketWords(bucket)
	}
	if key := new(mgmt.KeySetReq); strings.HasPrefix(method, "s3 key ") && json.Unmarshal(request, key) == nil {
		words = keyWords(key)
	}
	if method == mgmt.VolumeReset.Name {
		var reset mgmt.ResetReq
		if json.Unmarshal(request, &reset) == nil {
			words = append(words, reset.Key)
		}
	}
	return strings.Join(strings.Fields(strings.Join(words, " ")), " "), true
}

// trashWords are the rest of a request's command line, after the path.
func trashWords(q *mgmt.TrashReq) (words []string) {
	if !q.Since.IsZero() {
		words = append(words, "since", q.Since.UTC().Format(time.RFC3339))
	}
	if !q.Until.IsZero() {
		words = append(words, "until", q.Until.UTC().Format(time.RFC3339))
	}
	if q.To != "" {
		words = append(words, "to", q.To)
	}
	return words
}

// bucketWords are a request's command line.
func bucketWords(q *mgmt.BucketReq) []string {
	words := []string{q.Name, strings.TrimSuffix(q.Volume+":"+q.Path, ":")}
	if q.Public {
		words = append(words, mgmt.BucketPublic)
	}
	return words
}

// keyWords are the command line of any request about a key. A KeySetReq has all their fields but the credentials.
func keyWords(q *mgmt.KeySetReq) []string {
	words := []string{q.Name, strings.Join(q.Buckets, ",")}
	if q.ReadOnly != nil && *q.ReadOnly {
		words = append(words, "read-only")
	} else if q.ReadOnly != nil {
		words = append(words, "read-write")
	}
	if q.User != "" {
		words = append(words, "user", q.User)
	}
	return words
}

// isQuery recognizes the subcommands that change nothing.
func isQuery(method, what, op string) bool {
	switch method {
	case mgmt.VolumeRemoveBrick.Name, mgmt.VolumeRebalance.Name, mgmt.VolumeBitrot.Name, mgmt.JobControl.Name:
		return what == mgmt.OrderStatus || what == mgmt.OrderWatch
	case mgmt.VolumeHeal.Name:
		return what == "info" || what == "stats"
	case mgmt.VolumeProfile.Name:
		return op == mgmt.ProfileInfo
	}
	return false
}
