// Command linearizability judges histories of counters with Porcupine.
//
// Each argument is a JSON file with a list of operations. The histories in files whose names start with "broken" come from
// runs in which a protection was removed, and must be rejected. All others must be linearizable.
package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// The time for one history. A history without a verdict counts as a failure.
const timeout = 5 * time.Minute

// An operation increments or reads the counter of one actor.
type operation struct {
	Actor  string
	Adds   bool
	Call   int64
	Return int64
	// The count afterwards. Nil if the result is unknown; such an operation may take effect at any later time, or never.
	Count *uint64
}

var counters = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byActor := map[string][]porcupine.Operation{}
		for _, entry := range history {
			actor := entry.Input.(operation).Actor
			byActor[actor] = append(byActor[actor], entry)
		}
		return slices.Collect(maps.Values(byActor))
	},
	Init: func() any { return uint64(0) },
	Step: func(state, input, _ any) (bool, any) {
		step := input.(operation)
		count := state.(uint64)
		if step.Adds {
			count++
		}
		return step.Count == nil || *step.Count == count, count
	},
}

func judge(path string) (porcupine.CheckResult, int, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return porcupine.Unknown, 0, err
	}
	var operations []operation
	if err := json.Unmarshal(text, &operations); err != nil {
		return porcupine.Unknown, 0, err
	}
	var history []porcupine.Operation
	for _, step := range operations {
		if step.Count == nil && !step.Adds {
			continue
		}
		if step.Count == nil {
			step.Return = math.MaxInt64
		}
		history = append(history, porcupine.Operation{Input: step, Call: step.Call, Return: step.Return})
	}
	if len(history) == 0 {
		return porcupine.Unknown, 0, fmt.Errorf("the history is empty")
	}
	return porcupine.CheckOperationsTimeout(counters, history, timeout), len(history), nil
}

func main() {
	failures := 0
	total := 0
	for _, path := range os.Args[1:] {
		expected := porcupine.Ok
		if strings.HasPrefix(filepath.Base(path), "broken") {
			expected = porcupine.Illegal
		}
		result, operations, err := judge(path)
		total += operations
		if err != nil || result != expected {
			fmt.Printf("%s: the verdict is %s instead of %s (error: %v)\n", path, result, expected, err)
			failures++
		}
	}
	fmt.Printf("%d histories with %d operations, of which %d have the wrong verdict\n", len(os.Args)-1, total, failures)
	if failures > 0 || total == 0 {
		os.Exit(1)
	}
}
