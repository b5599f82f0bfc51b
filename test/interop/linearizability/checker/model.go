// The sequential specification of one trace: a grow-only set of spans with a
// permanent tombstone. It follows docs/guarantees.md and docs/deletion.md, and
// deliberately shares no code with the product or its other checkers.

package main

import (
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"
)

// operation is one request and its response. See Operation in ../history.ts.
type operation struct {
	Trace   string   `json:"trace"`
	Node    string   `json:"node"`
	Kind    string   `json:"kind"`
	Outcome string   `json:"outcome"`
	Spans   []string `json:"spans"` // sent by an export, or returned by a read
	Call    int64    `json:"call"`
	Return  int64    `json:"return"`
}

// state is immutable, because Porcupine backtracks.
type state struct {
	spans   []string // sorted and distinct; empty once deleted
	deleted bool
}

// step reports whether op is legal in s, and returns the next state.
func step(s state, op operation) (bool, state) {
	switch op.Kind + " " + op.Outcome {
	case "export ok", "export unknown":
		if s.deleted {
			// A span of a deleted trace is never acknowledged.
			return op.Outcome == "unknown", s
		}
		return true, state{spans: slices.Compact(sorted(s.spans, op.Spans))}
	case "export rejected":
		return s.deleted, s
	case "lookup ok", "search ok":
		// The result is not compacted, so a duplicate span is illegal.
		return slices.Equal(s.spans, sorted(op.Spans)), s
	case "delete ok", "delete unknown":
		// A deletion by ID commits a tombstone even if the trace has no spans.
		return true, state{deleted: true}
	}
	panic(fmt.Sprintf("unsupported operation: %+v", op))
}

func sorted(lists ...[]string) []string {
	var all []string
	for _, list := range lists {
		all = append(all, list...)
	}
	slices.Sort(all)
	return all
}

var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(s, op, _ any) (bool, any) { return step(s.(state), op.(operation)) },
	Equal: func(a, b any) bool {
		x, y := a.(state), b.(state)
		return x.deleted == y.deleted && slices.Equal(x.spans, y.spans)
	},
}
