package node

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/serving"
)

// # Champions are announced
//
// The publisher of a champion writes its number to the key champion.MODEL, and each replica has one watch for all such keys. The
// announcement only prompts the replica to read the store, and polling catches a lost one.
//
// Rejected:
//   - Serving the announced number directly. Two sources of truth could disagree.

// championPrefix is the key prefix of the records that notify replicas of a new champion. One watch replaces polling
// each model. The records are only hints: the object store alone determines which version serves.
const championPrefix = "champion."

// announceWait limits how long a judge waits to write an announcement. If it fails, replicas find the champion at their
// next poll.
const announceWait = time.Second

// announceChampion notifies the replicas on other nodes of a new champion.
func (n *Node) announceChampion(c tidemill.Champion) {
	ctx, cancel := context.WithTimeout(context.Background(), announceWait)
	defer cancel()
	key, value := championPrefix+strings.ReplaceAll(c.Model, ".", "="), []byte(strconv.FormatInt(c.Seq, 10))
	e, err := n.records.Get(ctx, key)
	if errors.Is(err, tidemill.ErrNotFound) {
		_, err = n.records.Create(ctx, key, value)
	} else if err == nil {
		_, err = n.records.Update(ctx, key, value, e.Revision)
	}
	if err != nil {
		n.log.Debug("a champion was not announced", "model", c.Model, "err", err)
	}
}

// watchChampions passes champion announcements to the serving role until ctx ends.
func (n *Node) watchChampions(ctx context.Context, s *serving.Server) error {
	news, err := n.records.Watch(ctx, championPrefix)
	if err != nil {
		return err
	}
	for e := range news {
		if name, ok := strings.CutPrefix(e.Key, championPrefix); ok && !e.Deleted {
			s.Hint(strings.ReplaceAll(name, "=", "."))
		}
	}
	return nil
}
