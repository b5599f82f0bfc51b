/**
 * Tests the linearizability checker, which models a trace as a grow-only set: an export adds a span, and a read returns
 * the set. Each span is one letter here, so `read('ab', 8, 9)` returns spans a and b, and lasts from time 8 to 9.
 */
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { assertLinearizable, checkHistory, HistoryRecorder } from '../support/history.ts';
import type { AddOutcome, History, HistoryOperation, ReadConsistency } from '../support/history.ts';
import { isLinearizableByBruteForce } from './brute-force.ts';

const add = (element: string, start: number, end: number, outcome: AddOutcome = 'ok'): HistoryOperation => ({
  kind: 'add',
  client: `writer of ${element}`,
  trace: 't',
  element,
  outcome,
  start,
  end: outcome === 'unknown' ? Infinity : end,
  startMs: start,
  endMs: end,
});
const read = (
  elements: string,
  start: number,
  end: number,
  consistency: ReadConsistency = 'linearizable',
): HistoryOperation => ({
  kind: 'read',
  client: `reader at ${start}`,
  trace: 't',
  elements: [...elements],
  consistency,
  start,
  end,
  startMs: start,
  endMs: end,
});
const findAnomaly = (...history: HistoryOperation[]): string => {
  const verdict = checkHistory(history);
  return verdict.ok ? 'none' : verdict.fault;
};

describe('linearizability checker: valid histories', () => {
  it('accepts reads that return an acknowledged add', () => {
    expect(findAnomaly(add('a', 1, 2), read('a', 3, 4), add('b', 3, 6), read('a', 5, 7), read('ab', 8, 9))).toBe(
      'none',
    );
  });
  it('accepts either result from a read that overlaps an add, if later reads are consistent with it', () => {
    expect(findAnomaly(add('a', 1, 10), read('', 2, 3), read('a', 4, 5), read('a', 6, 7))).toBe('none');
  });
  it('accepts an add with an unknown outcome that becomes visible after its client gave up', () => {
    expect(findAnomaly(add('a', 1, 2, 'unknown'), read('', 5, 6), read('a', 7, 8), read('a', 9, 10))).toBe('none');
  });
  it('accepts an add with an unknown outcome that never becomes visible', () => {
    expect(findAnomaly(add('a', 1, 2, 'unknown'), add('b', 3, 4), read('b', 5, 6))).toBe('none');
  });
  it('accepts a retried add that took effect on the first attempt', () => {
    expect(findAnomaly(add('a', 1, 2, 'unknown'), read('a', 3, 4), add('a', 5, 6), read('a', 7, 8))).toBe('none');
  });
  it('accepts a stale read that omits an acknowledged add, even one that an earlier read returned', () => {
    expect(findAnomaly(add('a', 1, 2), read('a', 3, 4), read('', 5, 6, 'stale'), read('a', 7, 8, 'stale'))).toBe(
      'none',
    );
  });
});

describe('linearizability checker: anomalies', () => {
  it('stale read: a linearizable read omits an acknowledged add that a later read returns', () => {
    const verdict = checkHistory([add('a', 1, 2), read('', 3, 4), read('a', 5, 6)]);
    if (verdict.ok) throw new Error('the stale read passed');
    expect(verdict.fault).toBe('stale read');
    expect(verdict.explanation).toContain('trace t');
    expect(verdict.explanation).toContain('reader at 3');
    expect(verdict.explanation).toContain('lacks a, acked to writer of a [1.0 to 2.0 ms]');
    expect(verdict.operations).toHaveLength(3);
  });
  it('lost ack: no read returns an acknowledged add', () => {
    expect(findAnomaly(add('a', 1, 2), read('', 3, 4))).toBe('lost ack');
    expect(findAnomaly(add('a', 1, 2), add('b', 1, 2), read('b', 3, 4))).toBe('lost ack');
  });
  it('read went backwards: a span with an unknown outcome is returned and then disappears', () => {
    expect(findAnomaly(add('a', 1, 2, 'unknown'), read('a', 3, 4), read('', 5, 6))).toBe('read went backwards');
    expect(findAnomaly(add('a', 1, 9, 'unknown'), read('a', 3, 4, 'stale'), read('', 5, 6))).toBe(
      'read went backwards',
    );
  });
  it('long fork: two readers observe two concurrent adds in opposite orders', () => {
    expect(findAnomaly(add('a', 1, 9), add('b', 1, 9), read('a', 2, 8), read('b', 2, 8))).toBe('long fork');
    expect(findAnomaly(add('a', 1, 9), add('b', 1, 9), read('a', 2, 8, 'stale'), read('b', 2, 8))).toBe('long fork');
  });
  it('phantom: a read returns a span that was never sent', () => {
    expect(findAnomaly(add('a', 1, 2), read('ax', 3, 4))).toBe('phantom');
  });
  it('refused yet visible: a read returns a span whose every export definitely failed', () => {
    expect(findAnomaly(add('a', 1, 2, 'fail'), read('a', 3, 4))).toBe('refused yet visible');
    expect(findAnomaly(add('a', 1, 2, 'fail'), read('', 3, 4), add('a', 5, 6), read('a', 7, 8))).toBe('none');
  });
  it('read from the future: a read, even a stale one, returns a span that is sent later', () => {
    expect(findAnomaly(read('a', 1, 2), add('a', 3, 4))).toBe('read from the future');
    expect(findAnomaly(read('a', 1, 2, 'stale'), add('a', 3, 4))).toBe('read from the future');
  });
  it('acks out of order: a read, even a stale one, returns a later acknowledged add without the earlier one', () => {
    expect(findAnomaly(add('a', 1, 2), add('b', 3, 4), read('b', 3, 9, 'stale'), read('ab', 5, 9))).toBe(
      'acks out of order',
    );
  });
  it('duplicate: a read returns the same span twice', () => {
    expect(findAnomaly(add('a', 1, 2), read('aa', 3, 4))).toBe('duplicate');
  });
  it('names the trace that has the anomaly', () => {
    const otherTrace = [add('a', 1, 2), read('a', 3, 4)].map((operation) => ({ ...operation, trace: 'other' }));
    expect(() => assertLinearizable([...otherTrace, add('a', 1, 2), read('', 3, 4)])).toThrow(/^trace t: lost ack: /);
  });
});

/** Small random histories of one trace. If `hasRandomReads` is set, reads return arbitrary elements. */
const smallHistory: fc.Arbitrary<History> = fc.boolean().chain((hasRandomReads) => {
  const interval = fc.tuple(fc.integer({ min: 0, max: 12 }), fc.integer({ min: 1, max: 8 }));
  const element = fc.constantFrom('a', 'b', 'c');
  const outcome = fc.constantFrom<AddOutcome>('ok', 'ok', 'ok', 'unknown', 'fail');
  const adds = fc.array(fc.tuple(element, interval, outcome), { minLength: 1, maxLength: 4 });
  const consistency = fc.constantFrom<ReadConsistency>('linearizable', 'linearizable', 'stale');
  const reads = fc.array(
    fc.tuple(interval, consistency, fc.double({ min: 0, max: 1, noNaN: true }), fc.subarray(['a', 'b', 'c'])),
    { maxLength: 4 },
  );
  return fc.tuple(adds, reads).map(([addSpecs, readSpecs]) => {
    const operations = addSpecs.map(([name, [start, length], result]) => add(name, start, start + length, result));
    // `visible` is the correct result if every add takes effect at its start, and the read at a random instant.
    for (const [[start, length], kind, instant, randomElements] of readSpecs) {
      const readTime = start + instant * length;
      const visible = new Set(
        operations.flatMap((o) => (o.kind === 'add' && o.outcome !== 'fail' && o.start <= readTime ? [o.element] : [])),
      );
      operations.push(read((hasRandomReads ? randomElements : [...visible]).join(''), start, start + length, kind));
    }
    return operations;
  });
});

describe('linearizability checker compared with brute force', () => {
  it('agrees on small random histories, both valid and invalid', async () => {
    const verdictCounts = { legal: 0, illegal: 0 };
    await fc.assert(
      fc.property(smallHistory, (history) => {
        const expected = isLinearizableByBruteForce(history);
        verdictCounts[expected ? 'legal' : 'illegal'] += 1;
        expect(checkHistory(history).ok).toBe(expected);
      }),
      { numRuns: 5_000 },
    );
    expect(verdictCounts.legal).toBeGreaterThan(1_000);
    expect(verdictCounts.illegal).toBeGreaterThan(1_000);
  });
});

describe('history recorder', () => {
  it('orders events that have the same timestamp, and treats an add without a response as unknown', () => {
    const recorder = new HistoryRecorder(() => 7);
    const acked = recorder.add('w', 't', 'a');
    acked.finish('ok');
    acked.finish('fail');
    recorder.add('w', 't', 'b');
    const late = recorder.add('w', 't', 'c');
    late.finish('unknown');
    recorder.read('r', 't', 'linearizable').complete(['c', 'a']);
    recorder.read('r', 't', 'linearizable');
    const history = recorder.history();
    expect(assertLinearizable(history)).toMatchObject({ operations: 4, acked: 1, unknown: 2, linearizableReads: 1 });
    recorder.read('r', 't', 'linearizable').complete(['c']);
    expect(() => assertLinearizable(recorder.history())).toThrow(/lacks a/);
  });
  it('records and checks 200,000 operations on 20,000 traces', () => {
    const recorder = new HistoryRecorder(() => 0);
    for (let round = 0; round < 5; round += 1) {
      for (let trace = 0; trace < 20_000; trace += 1) {
        recorder.add('w', `${trace}`, `${round}`).finish(round === 3 ? 'unknown' : 'ok');
        const elements = ['0', '1', '2', '3', '4'].slice(0, round + 1);
        recorder.read('r', `${trace}`, 'linearizable').complete(elements);
      }
    }
    const counts = assertLinearizable(recorder.history());
    expect(counts).toMatchObject({ operations: 200_000, traces: 20_000, unknown: 20_000, statesSeen: 100_000 });
  });
});
