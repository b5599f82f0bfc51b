// Command checker checks a history for linearizability with Porcupine.
//
// Usage: checker HISTORY.json
//
// It prints a JSON object that maps each trace to "Ok", "Illegal" or "Unknown"
// (timed out). Linearizability is compositional (Herlihy and Wing, 1990), so
// each trace is checked separately.
package main

import (
	"encoding/json"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeoutPerTrace = time.Minute

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: checker HISTORY.json")
	}
	data, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	var history []operation
	if err := json.Unmarshal(data, &history); err != nil {
		log.Fatalf("cannot parse %s: %v", os.Args[1], err)
	}

	traces := map[string][]porcupine.Operation{}
	for _, op := range history {
		if op.Outcome == "unknown" {
			// An indeterminate write can take effect at any time after its
			// call, even after the client has given up. Ordering it after all
			// other operations covers the case that it never does.
			op.Return = math.MaxInt64
		}
		traces[op.Trace] = append(traces[op.Trace], porcupine.Operation{Input: op, Call: op.Call, Return: op.Return})
	}

	verdicts := map[string]porcupine.CheckResult{}
	for trace, operations := range traces {
		verdicts[trace] = porcupine.CheckOperationsTimeout(model, operations, timeoutPerTrace)
	}
	if err := json.NewEncoder(os.Stdout).Encode(verdicts); err != nil {
		log.Fatal(err)
	}
}
