// Package candidate implements the candidate protocol for candidates in Go. workloads/examples/PROTOCOL.md describes
// the protocol.
//
// Write a function that takes part in the election once, and pass it to Run. The function calls Lead when it is
// elected, and StepDown when it loses the leadership. This package answers all requests and writes to the storage. It
// supports the workloads leadership, sequence and jobs, and the workload register after ServeRegister.
//
// One lock protects the state and standard output, so the output lines have the same order as the state changes. A
// write checks only this local state, because a check at the servers would hide errors of the election.
package candidate

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Host is the host name of this candidate.
var Host = os.Getenv("SPLITBRAIN_HOST")

const (
	retryDelay     = 100 * time.Millisecond // between two calls of the campaign function
	storageTimeout = time.Second
)

// Servers returns the addresses of the servers as "ip:port". For the n-th candidate, the list starts with the n-th
// server. The process exits if there are no servers.
func Servers(port int) []string {
	var found []string
	for _, entry := range strings.FieldsFunc(os.Getenv("SPLITBRAIN_SERVERS"), func(c rune) bool { return c == ',' }) {
		found = append(found, net.JoinHostPort(entry[strings.Index(entry, "=")+1:], strconv.Itoa(port)))
	}
	if len(found) == 0 {
		fmt.Fprintln(os.Stderr, "no servers: add --servers, or set SPLITBRAIN_SERVERS=s1=IP")
		os.Exit(2)
	}
	isOwn := func(entry string) bool { return strings.HasPrefix(entry, Host+"=") }
	first := max(0, slices.IndexFunc(strings.Split(os.Getenv("SPLITBRAIN_CANDIDATES"), ","), isOwn)) % len(found)
	return append(found[first:], found[:first]...)
}

// Duration returns the value of an environment variable that contains milliseconds, or 0 if it is not set.
func Duration(variable string) time.Duration {
	milliseconds, _ := strconv.Atoi(os.Getenv(variable))
	return time.Duration(milliseconds) * time.Millisecond
}

// Lead starts a reign. The token is its epoch and its fencing token, or 0 if the election has no such number.
//
// The returned channel is closed when the reign ends, after StepDown or after a resign request. The caller then
// releases its lock at the servers.
func Lead(token int64) <-chan struct{} {
	state.Lock()
	defer state.Unlock()
	endReign("elected again")
	state.reigns++
	state.reign = &reign{number: state.reigns, token: token, ended: make(chan struct{})}
	writeLine(state.reign.describe(object{"event": "elected"}))
	return state.reign.ended
}

// StepDown ends the current reign. It has no effect if the candidate does not lead.
func StepDown(reason string) {
	state.Lock()
	defer state.Unlock()
	endReign(reason)
}

// Run calls campaign repeatedly, and answers requests until standard input ends. Run never returns.
//
// The reign ends when campaign returns. With the arguments "--version MODULE", the program only prints the linked
// version of this module.
func Run(campaign func() error) {
	if len(os.Args) == 3 && os.Args[1] == "--version" {
		printVersion(os.Args[2])
	}
	writeLine(object{"event": "ready"})
	go func() {
		for ; ; time.Sleep(retryDelay) {
			if err := campaign(); err != nil {
				StepDown(err.Error())
				log.Print("failed to campaign: ", err)
			}
			StepDown("the campaign has ended")
		}
	}()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var r request
		if json.Unmarshal(lines.Bytes(), &r) != nil || r.ID == nil {
			log.Printf("ignored an invalid request: %+q", lines.Text())
			continue
		}
		go answer(r)
	}
	os.Exit(0)
}

// Members returns the names and IP addresses of all members of a replicated register.
func Members() map[string]string {
	members := map[string]string{}
	for _, entry := range strings.Split(os.Getenv("SPLITBRAIN_CANDIDATES"), ",") {
		name, ip, _ := strings.Cut(entry, "=")
		members[name] = ip
	}
	return members
}

// Command is a log entry of a replicated register. The value 0 stands for the empty register.
type Command struct{ From, To int64 }

// Apply executes the command, and returns the previous value. From is the expected value, or -1 for any value. To is
// the new value, or 0 for a read.
func (c Command) Apply(register *int64) int64 {
	previous := *register
	if c.To != 0 && (c.From == -1 || c.From == previous) {
		*register = c.To
	}
	return previous
}

// ServeRegister enables the workload register. The function replicates a command, and returns the result of Apply.
func ServeRegister(replicate func(Command) (int64, error)) {
	submit.Store(&replicate)
}

// ServeMembership enables the operation reconfigure. The function change adds or removes a server, and returns after
// the commit of the new configuration. The function leader returns the name of the known leader, or an empty string.
func ServeMembership(change func(server string, isMember bool) error, leader func() string) {
	knownLeader.Store(&leader)
	reconfigure.Store(&change)
}

var knownLeader atomic.Pointer[func() string]
var reconfigure atomic.Pointer[func(string, bool) error]
var submit atomic.Pointer[func(Command) (int64, error)]
var errNoCommit = errors.New("the command may have been committed")

func useRegister(r request) (object, error) {
	if currentReign() == nil {
		return nil, errNotLeader
	}
	command := Command{-1, r.Value}
	if r.Op == "cas" {
		command = Command{r.From, r.To}
	}
	previous, err := (*submit.Load())(command)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %v", errNoCommit, err)
	case r.Op == "cas" && previous != r.From:
		return nil, errors.New("mismatch")
	case r.Op != "get":
		return object{}, nil
	case previous == 0:
		return object{"value": nil}, nil
	}
	return object{"value": previous}, nil
}

type object = map[string]any

type request struct {
	ID                   *int64
	Op                   string
	Value, Job, From, To int64
	Server               string
	IsMember             bool `json:"is_member"`
}

type storageReply struct {
	Result  string
	ID, Seq int64
	Value   *int64
}

type reign struct {
	number, token int64
	ended         chan struct{}
	// The lock of the storage protects the next fields.
	hasRead bool
	seq     int64 // sequence number of the newest known write
	value   int64 // highest value that the leader has read or tried to write
}

// errNoReply means that the operation may have happened. After all other errors, it definitely did not happen.
var errNoReply = errors.New("no reply from the storage")
var errNotLeader = errors.New("not-leader")

var state struct {
	sync.Mutex
	reign  *reign
	reigns int64
}

var storage struct {
	sync.Mutex
	connection net.Conn
	replies    *bufio.Reader
	lastID     int64
}

func printVersion(module string) {
	info, _ := debug.ReadBuildInfo()
	for _, dependency := range info.Deps {
		if dependency.Path == module {
			fmt.Println(dependency.Version)
			os.Exit(0)
		}
	}
	log.Fatal("the program does not contain ", module)
}

func (r *reign) describe(line object) object {
	line["reign"] = r.number
	if r.token != 0 {
		line["epoch"], line["token"] = r.token, r.token
	}
	return line
}

func (r *reign) record(reply storageReply) {
	r.hasRead, r.seq = true, reply.Seq
	if reply.Value != nil {
		r.value = max(r.value, *reply.Value)
	}
}

func currentReign() *reign {
	state.Lock()
	defer state.Unlock()
	return state.reign
}

// The caller of endReign holds the lock of the state.
func endReign(reason string) {
	if state.reign != nil {
		writeLine(object{"event": "deposed", "reign": state.reign.number, "why": fmt.Sprintf("%.200s", reason)})
		close(state.reign.ended)
		state.reign = nil
	}
}

func writeLine(line object) {
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func answer(r request) {
	var result object
	var err error
	if r.Op == "read" || r.Op == "write" || r.Op == "next" || r.Op == "run" {
		result, err = useStorage(r)
	} else if submit.Load() != nil && (r.Op == "get" || r.Op == "set" || r.Op == "cas") {
		result, err = useRegister(r)
	} else if change := reconfigure.Load(); change != nil && r.Op == "reconfigure" {
		if err = (*change)(r.Server, r.IsMember); err != nil {
			err = fmt.Errorf("%w: %v", errNoCommit, err)
		} else {
			result = object{}
		}
	}
	state.Lock()
	defer state.Unlock()
	switch {
	case result != nil || err != nil:
	case r.Op == "observe" && state.reign != nil:
		result = state.reign.describe(object{"role": "leader", "leader": Host})
	case r.Op == "observe":
		result = object{"role": "candidate"}
		if leader := knownLeader.Load(); leader != nil {
			if name := (*leader)(); name != "" && name != Host {
				result = object{"role": "follower", "leader": name}
			}
		}
	case r.Op == "campaign":
		result = object{}
	case r.Op == "resign" && state.reign != nil:
		endReign("resigned")
		result = object{}
	case r.Op == "resign":
		err = errNotLeader
	default:
		err = errors.New("unknown-op")
	}
	switch {
	case err == nil:
		writeLine(object{"id": r.ID, "ok": result})
	case errors.Is(err, errNoReply) || errors.Is(err, errNoCommit):
		writeLine(object{"id": r.ID, "info": object{"reason": err.Error()}})
	default:
		writeLine(object{"id": r.ID, "fail": object{"reason": err.Error()}})
	}
}

func useStorage(r request) (object, error) {
	leader := currentReign()
	if leader == nil && r.Op != "read" {
		return nil, errNotLeader
	}
	storage.Lock()
	defer storage.Unlock()
	if r.Op != "read" {
		return write(leader, r)
	}
	reply, err := send(object{"store": "last"})
	if err == nil && leader != nil && leader.hasRead {
		leader.record(reply)
	}
	return object{"value": reply.Value}, err
}

func write(leader *reign, r request) (object, error) {
	if !leader.hasRead {
		firstRead := object{"store": "last"}
		if leader.token != 0 {
			firstRead["token"] = leader.token
		}
		reply, err := send(firstRead)
		if err != nil {
			return nil, fmt.Errorf("the write was not sent: %v", err)
		}
		leader.record(reply)
	}
	switch {
	case currentReign() != leader:
		return nil, errNotLeader
	case r.Op == "run" && r.Job <= leader.value:
		return nil, errors.New("already-ran")
	case r.Op == "run":
		r.Value = r.Job
	case r.Op == "next":
		r.Value = leader.value + 1
	}
	leader.value = max(leader.value, r.Value)
	time.Sleep(Duration("SPLITBRAIN_WORK_MS"))
	reply, err := send(object{"store": "write", "token": leader.token, "base": leader.seq, "value": r.Value})
	if err != nil {
		return nil, err
	}
	if reply.Result == "rejected" {
		return nil, errors.New("stale-token")
	}
	leader.record(reply)
	if r.Op == "next" {
		return object{"value": r.Value}, nil
	}
	return object{"token": leader.token, "seq": reply.Seq}, nil
}

// send sends one request to the storage, and never repeats it. The caller holds the lock of the storage. The
// connection stays open after a timeout, because a request on a new connection could overtake this request.
func send(message object) (reply storageReply, err error) {
	if storage.connection == nil {
		storage.connection, err = net.DialTimeout("tcp", os.Getenv("SPLITBRAIN_STORAGE"), storageTimeout)
		if err != nil {
			return reply, fmt.Errorf("failed to connect to the storage: %w", err)
		}
		storage.replies = bufio.NewReader(storage.connection)
		err = json.NewEncoder(storage.connection).Encode(object{"hello": Host})
	}
	storage.lastID++
	message["id"] = storage.lastID
	storage.connection.SetDeadline(time.Now().Add(storageTimeout))
	if err == nil {
		err = json.NewEncoder(storage.connection).Encode(message)
	}
	for err == nil && reply.ID != storage.lastID {
		var line []byte
		// The rest of a late reply is not valid JSON, and is skipped too.
		if line, err = storage.replies.ReadBytes('\n'); err == nil {
			reply = storageReply{}
			json.Unmarshal(line, &reply)
		}
	}
	if err != nil {
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			storage.connection.Close()
			storage.connection = nil
		}
		return reply, fmt.Errorf("%w: %v", errNoReply, err)
	}
	return reply, nil
}
