// Compares `splitbrain check` with porcupine on the public histories in porcupine's module.
//
// Usage, in this folder: go run . PATH_OF_SPLITBRAIN
//
// Each figure is the median time of one check, without the start of the process and without parsing. Porcupine may use
// all processors, and splitbrain uses one. The benchmark fails if the two verdicts for a file differ.
package main

import (
	"encoding/json"
	"fmt"
	"hash/maphash"
	"log"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

const repetitions = 101

// If porcupine reaches this limit, its time and the ratio are lower bounds.
const timeout = time.Second

// call is an operation with its result. The register stores numbers, and -1 stands for nil.
type call struct {
	f, outcome, key, text string
	a, b                  int
}

var register = porcupine.Model{
	Init: func() any { return -1 },
	Hash: func(state any) uint64 { return uint64(state.(int)) },
	Step: func(state, input, _ any) (bool, any) {
		c := input.(*call)
		switch matches := state.(int) == c.a; {
		case c.f == "read":
			return matches || c.outcome != "ok", state
		case c.f == "write":
			return true, c.a
		case matches:
			return c.outcome != "fail", c.b
		default:
			return c.outcome != "ok", state
		}
	},
}

var seed = maphash.MakeSeed()

var kv = porcupine.Model{
	Init: func() any { return "" },
	Hash: func(state any) uint64 { return maphash.String(seed, state.(string)) },
	Step: func(state, input, _ any) (bool, any) {
		switch c := input.(*call); c.f {
		case "get":
			return state.(string) == c.text, state
		case "put":
			return true, c.text
		default:
			return true, state.(string) + c.text
		}
	},
	Partition: func(history []porcupine.Operation) (parts [][]porcupine.Operation) {
		byKey := map[string][]porcupine.Operation{}
		for _, op := range history {
			key := op.Input.(*call).key
			byKey[key] = append(byKey[key], op)
		}
		for _, part := range byKey {
			parts = append(parts, part)
		}
		return parts
	},
}

// The groups of both patterns are: process, type, f, and two arguments.
var logLine = regexp.MustCompile(`- (\d+)\s+:(\w+)\s+:(\w+)\s+\[?(\d*) ?(\d*)`)
var kvLine = regexp.MustCompile(`:process (\d+), :type :(\w+), :f :(\w+), :key "(.*?)", :value (?:nil|"(.*)")`)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func number(text string) int {
	if text == "" {
		return -1
	}
	return must(strconv.Atoi(text))
}

func read(file string, pattern *regexp.Regexp) (history []porcupine.Operation) {
	open := map[string]int{}
	for n, m := range pattern.FindAllStringSubmatch(string(must(os.ReadFile(file))), -1) {
		c := &call{f: m[3], outcome: m[2], key: m[4], text: m[5]}
		if pattern == logLine {
			c.a, c.b = number(m[4]), number(m[5])
		}
		switch c.outcome {
		case "invoke":
			open[m[1]] = len(history)
			history = append(history, porcupine.Operation{Input: c, Call: int64(n), Return: math.MaxInt32})
		case "ok", "fail":
			history[open[m[1]]].Input, history[open[m[1]]].Return = c, int64(n)
		}
	}
	return history
}

// compare prints the times of both checkers for a file, and returns their ratio.
func compare(file, modelName string, model porcupine.Model, history []porcupine.Operation) float64 {
	args := []string{"check", "--json", "--jobs", "1", "--explain", "0s", "--model", modelName}
	// An invalid history has exit code 1, so the error is ignored.
	output, _ := exec.Command(os.Args[1], append(args, slices.Repeat([]string{file}, repetitions)...)...).Output()
	var result struct {
		Validity string
		Files    []struct{ Milliseconds float64 }
	}
	must(0, json.Unmarshal(output, &result))
	var own, peer []float64
	began := time.Now()
	for _, checked := range result.Files {
		own = append(own, checked.Milliseconds)
		if len(peer) >= 5 && time.Since(began) > timeout {
			continue
		}
		start := time.Now()
		verdict := porcupine.CheckOperationsTimeout(model, history, timeout)
		valid := verdict == porcupine.Ok
		peer = append(peer, time.Since(start).Seconds()*1e3)
		if verdict != porcupine.Unknown && result.Validity != map[bool]string{true: "valid", false: "invalid"}[valid] {
			log.Fatalf("%s: splitbrain says %s, but porcupine says %t", file, result.Validity, valid)
		}
	}
	slices.Sort(own)
	slices.Sort(peer)
	a, b := own[repetitions/2], peer[len(peer)/2]
	fmt.Printf("| %s | %s | %.4f | %.4f | %.1f |\n", filepath.Base(file), result.Validity, a, b, b/a)
	return b / a
}

// withLostAppend returns a kv history in which one read has lost its second append. The read follows the given tenth
// of the history.
func withLostAppend(text string, tenth int) string {
	from := len(text) * tenth / 10
	at := regexp.MustCompile(`:ok, :f :get, :key "\d+", :value "x \d+ \d+ y(x \d+ \d+ y)x`).FindStringSubmatchIndex(text[from:])
	return text[:from+at[2]] + text[from+at[3]:]
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: go run . PATH_OF_SPLITBRAIN")
	}
	module := must(exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/anishathalye/porcupine").Output())
	data := filepath.Join(strings.TrimSpace(string(module)), "test_data")
	fmt.Printf("%s, %d processors\n\n", runtime.Version(), runtime.NumCPU())
	fmt.Println("| file | verdict | splitbrain ms | porcupine ms | ratio |\n|---|---|---|---|---|")
	var ratios []float64
	for _, file := range must(filepath.Glob(data + "/jepsen/*.log")) {
		if history := read(file, logLine); len(history) > 0 {
			ratios = append(ratios, compare(file, "cas-register", register, history))
		}
	}
	for _, file := range must(filepath.Glob(data + "/kv/*.txt")) {
		compare(file, "kv", kv, read(file, kvLine))
	}
	dir := must(os.MkdirTemp("", "porcupine"))
	defer os.RemoveAll(dir)
	for tenth := range 10 {
		file := fmt.Sprintf("%s/c50-lost-%d.txt", dir, tenth)
		text := withLostAppend(string(must(os.ReadFile(data+"/kv/c50-ok.txt"))), tenth)
		must(0, os.WriteFile(file, []byte(text), 0o600))
		compare(file, "kv", kv, read(file, kvLine))
	}
	// The check of this short history consists almost only of its set-up.
	compare("set-up.log", "cas-register", register, read("set-up.log", logLine))
	slices.Sort(ratios)
	fmt.Printf("\n%d etcd logs: lowest ratio %.1f, median %.1f\n", len(ratios), ratios[0], ratios[len(ratios)/2])
}
