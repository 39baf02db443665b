// A member that replicates a register with hashicorp/raft. The log is in BoltDB, and is never compacted.
package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"log"
	"math"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"splitbrain/candidate"
)

type register struct{ value int64 }

func (r *register) Apply(entry *raft.Log) any {
	var command candidate.Command
	if err := json.Unmarshal(entry.Data, &command); err != nil {
		log.Fatal(err)
	}
	return command.Apply(&r.value)
}

func (*register) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (*register) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func serve() error {
	address := func(name string) string { return net.JoinHostPort(candidate.Members()[name], "7000") }
	config, timeout := raft.DefaultConfig(), candidate.Duration("ELECTION_TIMEOUT_MS")
	config.LocalID, config.LogLevel, config.SnapshotThreshold = raft.ServerID(candidate.Host), "info", math.MaxUint64
	config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = timeout, timeout, timeout/2
	// After a shutdown, a leader may never answer the request for its own removal.
	config.ShutdownOnRemove = false
	// The replacement of a removed server has a new log, and waits for the leader.
	generation := os.Getenv("SPLITBRAIN_GENERATION")
	store, snapshots := must(raftboltdb.NewBoltStore("raft"+generation+".db")), raft.NewDiscardSnapshotStore()
	transport := must(raft.NewTCPTransport(address(candidate.Host), nil, 3, timeout, os.Stderr))
	var members raft.Configuration
	for name := range candidate.Members() {
		server := raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(address(name))}
		members.Servers = append(members.Servers, server)
	}
	// All members must write the same first log entry.
	slices.SortFunc(members.Servers, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	if generation == "" && !must(raft.HasExistingState(store, store, snapshots)) {
		must(0, raft.BootstrapCluster(config, store, store, snapshots, transport, members))
	}
	node := must(raft.NewRaft(config, &register{}, store, store, snapshots, transport))
	// The library calls the filter in the goroutine that changes the state.
	var observing sync.Mutex
	node.RegisterObserver(raft.NewObserver(nil, false, func(observation *raft.Observation) bool {
		if state, isState := observation.Data.(raft.RaftState); isState {
			observing.Lock()
			defer observing.Unlock()
			candidate.StepDown("became " + state.String())
			// A heartbeat can change the term concurrently, but it changes the state first.
			// The method CurrentTerm would need version 1.7.2.
			term := must(strconv.ParseInt(node.Stats()["term"], 10, 64))
			if state == raft.Leader && node.State() == raft.Leader {
				candidate.Lead(term)
			}
		}
		return false
	}))
	candidate.ServeRegister(func(command candidate.Command) (int64, error) {
		future := node.Apply(must(json.Marshal(command)), time.Second)
		if err := future.Error(); err != nil {
			return 0, err
		}
		return future.Response().(int64), nil
	})
	candidate.ServeMembership(func(server string, isMember bool) error {
		if isMember {
			return node.AddVoter(raft.ServerID(server), raft.ServerAddress(address(server)), 0, time.Second).Error()
		}
		return node.RemoveServer(raft.ServerID(server), 0, time.Second).Error()
	}, func() string {
		_, leader := node.LeaderWithID()
		return string(leader)
	})
	select {}
}

func main() {
	candidate.Run(serve)
}
