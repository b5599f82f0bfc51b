/** The basic tasks of a scan, which return blocks or whole spans. */
import type { LogIndex } from '../../raft/types.ts';
import { catchUnavailable, RunSession } from './run-session.ts';
import type { RunTask, ScanTask } from './scan-protocol.ts';
import { ScanSession } from './scan-session.ts';
import { listSelectedBlocks } from './selection.ts';
import { type AssembledSpans, AssembledSpanWriter } from './span-batch.ts';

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

/** Returns a flag for each entry of a run that its index does not rule out. */
export const findRunEntriesTask: RunTask<null, Uint8Array> = {
  name: 'find-run-entries',
  run: (input, context) => catchUnavailable(new RunSession(input, context).findEntries()),
};

/** Assembles the matching spans or, if the condition is inexact, those that may match. */
export const assembleSpansTask: ScanTask<null, AssembledSpans> = {
  name: 'assemble-spans',
  *run(input, context) {
    const session = new ScanSession(input, context, { cachesPacks: true });
    const writer = new AssembledSpanWriter();
    for (const position of input.segments.keys())
      yield* session.visit(position, (selection) => session.assembly.visit(selection, writer.add));
    return session.finish(writer.finish());
  },
};
