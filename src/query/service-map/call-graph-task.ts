/**
 * Computes an exact call graph on a worker, in two passes over the segments. The first pass reads only trace
 * fingerprints, and finds the last segment of each trace. The second joins the spans of each trace to their parents
 * once the trace is complete. Memory therefore holds only the incomplete traces, however far apart their spans are.
 */
import { waitFor } from '../../platform/waiting-job.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import { traceColumn } from '../../store/segments/columns.ts';
import { defineScanTask } from '../tasks/scan-session.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { CallGraphBuilder } from './call-graph.ts';
import type { CallRows } from './call-rows.ts';

// These three limits bound the memory of a scan.
const maxTraces = 2_000_000;
const maxWaitingSpans = 1_200_000;
const maxCounters = 20_000;
/** Each join also visits the spans of incomplete traces. A minimum batch size amortizes that cost. */
const minSpansPerJoin = 16_384;
const abandoned = { kind: 'abandoned' } as const;

/** Counts the spans that start in the given range. */
export const callGraphTask = defineScanTask<TimeRangeNs, CallRows>('call-graph', function* (session, input, host) {
  const { segments, params: time } = input;
  const traces = new FingerprintTable();
  // A fingerprint collision is harmless: it only delays a trace's join until the other trace's last segment.
  const lastSegments: number[] = [];
  for (const position of segments.keys()) {
    yield* session.visit(position, function* ({ reader }) {
      const { fingerprints } = yield* reader.read(traceColumn);
      for (const trace of fingerprints) lastSegments[traces.add(trace as Fingerprint)] = position;
    });
    if (traces.size > maxTraces) return abandoned;
  }

  const builder = new CallGraphBuilder(time, (trace) => lastSegments[traces.find(trace)] ?? segments.length);
  let nextJoinSpanCount = minSpansPerJoin;
  for (const position of segments.keys()) {
    yield* session.visit(position, (selection) => builder.addSelection(selection));
    if (builder.waitingSpanCount >= nextJoinSpanCount) {
      yield* builder.join(position);
      const isBehind = yield* waitFor(host.isBehind((position + 1) / segments.length));
      if (isBehind || builder.waitingSpanCount > maxWaitingSpans) return abandoned;
      nextJoinSpanCount = Math.max(minSpansPerJoin, 2 * builder.waitingSpanCount);
    }
    if (builder.counterCount > maxCounters) return abandoned;
  }
  yield* builder.join();
  return session.finish(builder.result());
});
