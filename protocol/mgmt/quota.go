package mgmt

// Directory quotas (docs/manual/quota.md).
var (
	// VolumeQuota turns quotas on or off, changes a limit, or starts a recount.
	VolumeQuota = Method[QuotaReq, *QuotaReply]{"volume quota", Root}
	// QuotaList lists a volume's limits with their usage.
	QuotaList = Method[QuotaListReq, *Quotas]{"volume quota list", Root}
	// AskQuota asks a brick for its counts.
	AskQuota = Method[QuotaAsk, *BrickQuota]{"quota", Root}
	// AskDirectory asks a brick for the GFID of the directory at a path. The error has CodeNoFile if there is none.
	AskDirectory = Method[NameReq, string]{"directory", Root}
)

// The values of QuotaReq.Op, which are the words of the command line.
const (
	QuotaEnable        = "enable"
	QuotaDisable       = "disable"
	QuotaLimitUsage    = "limit-usage"
	QuotaLimitObjects  = "limit-objects"
	QuotaRemove        = "remove"
	QuotaRemoveObjects = "remove-objects"
	QuotaRecount       = "recount"
)

// QuotaReq is the request of VolumeQuota.
type QuotaReq struct {
	Name string `json:"name"` // of the volume
	Op   string `json:"op"`
	Path string `json:"path,omitempty"` // of a directory, from the volume's root
	Hard int64  `json:"hard,omitempty"` // the limit, in bytes or inodes
	Soft int64  `json:"soft,omitempty"` // as a percentage of Hard; 0 for features.default-soft-limit
}

// QuotaReply answers VolumeQuota.
type QuotaReply struct {
	Warnings []string `json:"warnings,omitempty"`
}

// QuotaListReq is the request of QuotaList.
type QuotaListReq struct {
	Name  string   `json:"name"`            // of the volume
	Paths []string `json:"paths,omitempty"` // the directories to list; all that have limits if empty
}

// Quotas are the limits of a volume.
type Quotas struct {
	Limits []Quota `json:"limits"` // by path, or in the order of the request
	// Warnings say why the numbers may not be exact or final: a brick is counting, or a whole set is offline.
	Warnings []string `json:"warnings,omitempty"`
	// Failures say which bricks cannot count, and why.
	Failures []string `json:"failures,omitempty"`
}

// A Quota is a directory with its limits and usage.
type Quota struct {
	Dir     string     `json:"gfid,omitempty"`
	Path    string     `json:"path"`
	Missing bool       `json:"missing,omitempty"` // the directory does not exist; Path is where it was given its limit
	Bytes   QuotaLimit `json:"bytes"`
	Inodes  QuotaLimit `json:"inodes"`
	Dirs    int64      `json:"dirs"` // how many of the inodes are directories, including this one
}

// A QuotaLimit is the limit on one resource.
type QuotaLimit struct {
	Hard        int64   `json:"hard"` // 0 if there is no limit
	Soft        int64   `json:"soft"`
	SoftPercent float64 `json:"softPercent"`
	Used        int64   `json:"used"`
	// Reached says that nothing more fits. Bytes are counted in blocks, so Used can then be a little less than Hard.
	Reached bool `json:"reached"`
}

// OverSoft reports whether the usage has reached the soft limit.
func (l QuotaLimit) OverSoft() bool { return l.Reached || l.Hard > 0 && l.Used >= l.Soft }

// QuotaAsk is the request of AskQuota.
type QuotaAsk struct {
	Recount bool `json:"recount,omitempty"` // starts a new scan
}

// BrickQuota is the state of one brick's counting.
type BrickQuota struct {
	Version   uint64  `json:"version"`   // of the limits that it has; 0 if quotas are off
	Obeyed    bool    `json:"obeyed"`    // no client relies on earlier limits any more
	Estimated bool    `json:"estimated"` // its first scan has not ended
	Scanning  bool    `json:"scanning"`
	Progress  float64 `json:"progress"`          // of the scan, from 0 to 1
	Failure   string  `json:"failure,omitempty"` // of the last scan
	// Dirs has the directories with limits that exist on the brick, by GFID.
	Dirs map[string]DirUsage `json:"dirs"`
	// Inherited has the limits that GlusterFS left on the brick, once Estimated is false.
	Inherited []InheritedLimit `json:"inherited,omitempty"`
}

// DirUsage is what one brick has below a directory.
type DirUsage struct {
	Path  string `json:"path"`
	Bytes int64  `json:"bytes"`
	Files int64  `json:"files"`
	Dirs  int64  `json:"dirs"`
}

// An InheritedLimit is a limit that GlusterFS has stored on a directory.
type InheritedLimit struct {
	Dir     string `json:"dir"` // its GFID
	Path    string `json:"path"`
	Objects bool   `json:"objects,omitempty"` // it limits inodes rather than bytes
	Hard    int64  `json:"hard"`
	Soft    int64  `json:"soft,omitempty"` // as in QuotaReq
}
