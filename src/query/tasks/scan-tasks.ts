/** The basic tasks of a scan, which return blocks or whole spans, and the definition of tasks that read columns. */
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { ScanTask } from './scan-protocol.ts';
import { ScanSession } from './scan-session.ts';
import { listSelectedBlocks, type Selection } from './selection.ts';
import { type SpanBatch, SpanBatchWriter } from './span-batch.ts';

/** Lists the blocks that the columns do not rule out. */
export const findBlocksTask: ScanTask<null, LogIndex[]> = {
  name: 'find-blocks',
  *run(input, context) {
    const session = new ScanSession(input, context);
    const blocks: LogIndex[] = [];
    for (const position of input.segments.keys())
      yield* session.visit(position, function* (selection) {
        blocks.push(...(yield* listSelectedBlocks(selection)));
      });
    return session.finish(blocks);
  },
};

export interface AssembledSpans {
  readonly spans: SpanBatch;
  /** Per span: the timestamp of its entry. */
  readonly entryTimesMs: Float64Array;
}

/** Assembles the matching spans or, if the condition is inexact, those that may match. */
export const assembleSpansTask: ScanTask<null, AssembledSpans> = {
  name: 'assemble-spans',
  *run(input, context) {
    const session = new ScanSession(input, context, { cachesPacks: true });
    const [writer, timesMs] = [new SpanBatchWriter(), [] as number[]];
    for (const position of input.segments.keys())
      yield* session.visit(position, (selection) =>
        session.assembly.visit(selection, (scope, bytes, { start, end }, entryTimeMs = 0) => {
          writer.add(scope, bytes, start, end);
          timesMs.push(entryTimeMs);
        }),
      );
    return session.finish({ spans: writer.finish(), entryTimesMs: Float64Array.from(timesMs) });
  },
};

/** Reduces the segments of one task to a partial result. */
export interface ColumnCollector<Output> {
  /** An estimate of the size of the output so far. */
  readonly memoryBytes: number;
  /** Adds the spans whose verdict is `yes`. The collector must skip the ones outside the time range or the blocks. */
  add(selection: Selection): WaitingJob<void>;
  finish(): WaitingJob<Output>;
}

export const defineColumnTask = <Params, Output>(
  name: string,
  createCollector: (params: Params) => ColumnCollector<Output>,
): ScanTask<Params, Output> => ({
  name,
  *run(input, context) {
    const [session, collector] = [new ScanSession(input, context), createCollector(input.params)];
    for (const position of input.segments.keys()) {
      if (collector.memoryBytes > input.maxOutputBytes) return { kind: 'abandoned' };
      yield* session.visit(position, function* (selection) {
        yield* collector.add(yield* session.assembly.decide(selection));
      });
    }
    return session.finish(yield* collector.finish(), collector.memoryBytes);
  },
});
