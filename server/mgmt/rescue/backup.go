package rescue

import (
	"context"
	"encoding/json"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// backupFormat begins a backup file.
const backupFormat = "gofs pool backup 1"

// A backupFile has what the data disks do not. It has no volumes: those of last month would be taken for current.
type backupFile struct {
	Format  string         `json:"format"`
	Made    time.Time      `json:"made"`
	Pool    string         `json:"pool,omitempty"` // store.Lineage.Pool
	Secrets [][]byte       `json:"secrets"`
	Private *store.Private `json:"private"`
}

// backup answers mgmt.PoolBackup. It needs no majority, since a pool that is losing servers needs it most.
func (r *Rescue) backup(context.Context, *mgmt.None) ([]byte, error) {
	s := r.pool.WholeState()
	if err := s.CheckImportLevel(); err != nil {
		return nil, mgmt.Errorf("%v", err)
	}
	secrets, err := r.pool.RecentSecrets()
	if err != nil {
		return nil, err
	}
	text, err := json.MarshalIndent(&backupFile{backupFormat, time.Now().UTC().Truncate(time.Second), s.Lineage.Pool,
		secrets, s.Private()}, "", " ")
	return append(text, '\n'), err
}

func parseBackup(text []byte) (*backupFile, error) {
	f := &backupFile{}
	if err := json.Unmarshal(text, f); err != nil || f.Format != backupFormat || f.Private == nil {
		return nil, mgmt.BadRequest("the file is damaged, or was not written by 'gofs pool backup' of this release " +
			"or an earlier one; use another copy")
	}
	return f, nil
}

// restore answers mgmt.PoolRestore. Each of its two steps adds only what is missing, so it can be repeated.
func (r *Rescue) restore(ctx context.Context, q *mgmt.PoolRestoreReq) (*mgmt.Restored, error) {
	f, err := parseBackup(q.Backup)
	if err == nil {
		err = r.pool.CatchUp(ctx)
	}
	if err != nil {
		return nil, err
	}
	s, c := r.pool.WholeState(), &store.Command{Restore: f.Private}
	if f.Pool != "" && f.Pool != s.Lineage.Pool {
		return nil, mgmt.Errorf("the backup is of pool %s, whose volumes are not here; run 'gofs pool import' first, "+
			"or use this pool's backup", f.Pool)
	} else if err := r.pool.Check(c); err != nil {
		return nil, err
	}
	secrets, err := r.pool.LacksSecrets(f.Secrets)
	if err != nil {
		return nil, err
	}
	_, added := s.Restored(f.Private)
	if len(added) > 0 && !q.DryRun {
		err = r.pool.Spread(ctx, c)
	}
	if len(secrets) > 0 {
		if added = append(added, "the identity by which invited clients know the pool"); err == nil && !q.DryRun {
			err = r.pool.InheritSecrets(ctx, secrets)
		}
	}
	return &mgmt.Restored{Made: f.Made, Added: append([]string{}, added...)}, err
}
