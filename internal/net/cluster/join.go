package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/owner"
	"github.com/tidemill/tidemill/internal/system/retry"
)

const (
	retryFirst = 200 * time.Millisecond
	retryMax   = 5 * time.Second
	callAtOnce = 8 // maximum parallel calls; each takes at most the TCP timeout
)

// join contacts the seeds until one answers. It also returns nil when ctx ends. It returns an error if the seeds refuse
// this node for a permanent reason.
func (c *Cluster) join(ctx context.Context, list *memberlist.Memberlist) error {
	if len(c.cfg.Join) == 0 {
		close(c.joined)
		return nil
	}
	wait := retry.Backoff{First: retryFirst, Most: retryMax}
	for try := 1; ctx.Err() == nil; try++ {
		targets, err := c.resolveSeeds(ctx)
		if err == nil && len(targets) == 0 {
			c.logger.Info("the only seed is this node itself, so it is the first member")
			close(c.joined)
			return nil
		}
		if err == nil || len(targets) > 0 {
			var reached int
			reached, err = c.exchangeMembers(ctx, list, targets)
			if reached > 0 {
				c.logger.Info("joined the cluster", "seeds", reached, "members", len(c.Members()))
				close(c.joined)
				return nil
			}
		}
		if errors.Is(err, tidemill.ErrDenied) || errors.Is(err, tidemill.ErrInvalid) {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		// Log only attempts 1, 2, 4, 8 and so on.
		if try&(try-1) == 0 {
			level := slog.LevelInfo
			if errors.Is(err, owner.ErrStranger) { // the seed may only be stopping, so this is not final
				level = slog.LevelWarn
			}
			c.logger.Log(ctx, level, "no seed answers yet; retrying", "seeds", strings.Join(c.cfg.Join, " "), "attempts", try, "error", err)
		}
		wait.Wait(ctx)
	}
	return nil
}

// rejoin contacts the seed addresses and the departed nodes that are missing from the member list.
func (c *Cluster) rejoin(ctx context.Context, list *memberlist.Memberlist) {
	seeds, err := c.resolveSeeds(ctx)
	if err != nil {
		c.logger.Debug("seeds could not be resolved", "error", err)
	}
	targets := pickRandomTargets(c.addressesToRejoin(seeds, time.Now()), len(c.Members()), rand.IntN)
	if len(targets) == 0 {
		return
	}
	reached, err := c.exchangeMembers(ctx, list, targets)
	switch {
	case reached > 0:
		c.logger.Info("reached nodes that were away", "called", len(targets), "reached", reached)
	case errors.Is(err, tidemill.ErrDenied), errors.Is(err, tidemill.ErrInvalid):
		c.logger.Warn("a node cannot rejoin", "error", err)
	case err != nil:
		c.logger.Debug("nodes are still away", "called", len(targets), "error", err)
	}
}

// callers is the approximate number of members that contact each missing node in one round. Each contact exchanges the
// whole member list. If all members did so, they would overload a busy node that was wrongly declared dead, and other
// nodes with it.
const callers = 8

// pickRandomTargets returns the random subset of targets that this member contacts in this round, given the number of members. It
// reuses the storage of targets.
func pickRandomTargets(targets []string, members int, intN func(int) int) []string {
	return slices.DeleteFunc(targets, func(string) bool { return intN(members) >= callers })
}

// addressesToRejoin returns the sorted addresses of the seeds and departed nodes that are not in the member list. It forgets
// nodes that departed more than lostFor ago.
func (c *Cluster) addressesToRejoin(seeds []string, now time.Time) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	present := map[string]bool{c.addr: true}
	for _, m := range c.others {
		present[m.Gossip] = true
	}
	var out []string
	for _, addr := range seeds {
		if !present[addr] {
			out = append(out, addr)
		}
	}
	for id, l := range c.lost {
		if now.Sub(l.at) > lostFor {
			delete(c.lost, id)
		} else if !present[l.addr] {
			out = append(out, l.addr)
		}
	}
	sort.Strings(out)
	return slices.Compact(out)
}

// resolveSeeds resolves Config.Join to "ip:port" addresses, excluding this node. If some names do not resolve, it returns the
// other addresses together with an error.
func (c *Cluster) resolveSeeds(ctx context.Context) ([]string, error) {
	var out []string
	var errs error
	for _, seed := range c.cfg.Join {
		host, port, err := net.SplitHostPort(seed)
		if err != nil {
			return nil, err // cannot happen, because New validated the addresses
		}
		rctx, cancel := context.WithTimeout(ctx, retryMax)
		ips, err := net.DefaultResolver.LookupIPAddr(rctx, host)
		cancel()
		if err != nil {
			errs = fmt.Errorf("the seed %s has no address: %w", seed, tidemill.ErrUnavailable)
			continue
		}
		for _, ip := range ips {
			addr := net.JoinHostPort(ip.String(), port)
			if addr != c.addr && addr != c.transport.bound {
				out = append(out, addr)
			}
		}
	}
	return out, errs
}

// exchangeMembers exchanges member lists with each address, and returns how many answered. If some fail, it returns one of their
// errors, and prefers a refusal to other failures.
func (c *Cluster) exchangeMembers(ctx context.Context, list *memberlist.Memberlist, addrs []string) (int, error) {
	errs := make([]error, len(addrs))
	var g errgroup.Group
	g.SetLimit(callAtOnce)
	for i, addr := range addrs {
		g.Go(func() error {
			if ctx.Err() == nil {
				_, errs[i] = list.Join([]string{addr})
			} else {
				errs[i] = ctx.Err()
			}
			return nil
		})
	}
	_ = g.Wait() // the errors are collected in errs
	reached := 0
	var worst error
	for _, err := range errs {
		if err == nil {
			reached++
			continue
		}
		// memberlist returns only the text of our own merge refusal, so recover the original error by matching that
		// text.
		c.mu.Lock()
		apart := c.mergeErr
		c.mu.Unlock()
		if apart != nil && strings.Contains(err.Error(), apart.Error()) {
			err = apart
		} else {
			err = explainJoinError(err)
		}
		if worst == nil || errors.Is(err, tidemill.ErrDenied) || errors.Is(err, tidemill.ErrInvalid) {
			worst = err
		}
	}
	return reached, worst
}

// explainJoinError converts memberlist's text-only error for a failed call into an error with a kind and a remedy. The result
// contains no addresses.
func explainJoinError(err error) error {
	text := err.Error()
	has := func(s string) bool { return strings.Contains(text, s) }
	switch {
	case has("no installed keys could decrypt"):
		return fmt.Errorf("a seed answered but its gossip key differs from this node's; give all nodes the same key: %w", tidemill.ErrDenied)
	case has("encryption is not configured"):
		return fmt.Errorf("a seed answered with encrypted gossip and this node has no gossip key; give it the cluster's key: %w", tidemill.ErrDenied)
	case has("remote state is not encrypted"):
		return fmt.Errorf("a seed answered without encryption and this node has a gossip key; give all nodes the same key: %w", tidemill.ErrDenied)
	case has(owner.ErrStranger.Error()):
		return fmt.Errorf("nodes of several users or releases need --insecure or certificates, and all need the same gossip key or none: %w", owner.ErrStranger)
	case has("EOF"), has("connection reset"), has("broken pipe"):
		return fmt.Errorf("a seed hung up: its cluster name or gossip key differs, it admits only its own user, or it is not a gossip port: %w", tidemill.ErrUnavailable)
	case has("connection refused"):
		return fmt.Errorf("nothing listens at a seed's address: %w", tidemill.ErrUnavailable)
	case has("timeout"), has("deadline"), has(owner.ErrSilent.Error()):
		return fmt.Errorf("a seed does not answer in time: %w", tidemill.ErrUnavailable)
	}
	return fmt.Errorf("a seed cannot be reached: %w", tidemill.ErrUnavailable)
}
