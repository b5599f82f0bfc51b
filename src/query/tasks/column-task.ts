/**
 * Defines the tasks that reduce columns to partial results, for packs and for run indexes.
 *
 * A run never changes, so its partial result is cached (rule S11 in docs/protocol.md). The key has everything else on
 * which the result depends: the visibility, the condition, the parameters with the grid restricted to the run, the
 * requested entries, which exclude expired blocks and those with duplicate marks, and the newest deletion.
 */
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { Column } from '../../store/segments/segment.ts';
import type { StepGrid } from '../scan/step-grid.ts';
import { localizeGrid } from '../scan/tick-steps.ts';
import { toCacheKey } from './cache-key.ts';
import { catchUnavailable, RunSession } from './run-session.ts';
import type { RunInput, RunOutput, RunTask, ScanTask } from './scan-protocol.ts';
import { ScanSession } from './scan-session.ts';
import { type ColumnSelection, restrictToBlocks } from './selection.ts';

export interface ColumnParams {
  readonly grid: StepGrid;
}

/** Reduces the segments of one task to a partial result. */
export interface ColumnCollector<Output> {
  /** An estimate of the size of the output so far. */
  readonly memoryBytes: number;
  /** Adds the spans whose verdict is `yes`. The collector must skip the ones outside the grid's time range. */
  add(selection: ColumnSelection): WaitingJob<void>;
  finish(): WaitingJob<Output>;
}

export interface ColumnTask<Params, Output> {
  readonly forPacks: ScanTask<Params, Output>;
  readonly forRun: RunTask<Params, RunOutput<Output>>;
}

interface CachedOutput<Output> extends Column, Omit<RunOutput<Output>, 'firstStep'> {}

/** With `isCached`, the results of runs are cached. Their size must be that of the typed arrays in them. */
export function defineColumnTask<Params extends ColumnParams, Output>(
  name: string,
  createCollector: (params: Params) => ColumnCollector<Output>,
  { isCached = false } = {},
): ColumnTask<Params, Output> {
  function* reduceRun(input: RunInput<Params>, session: RunSession): WaitingJob<RunOutput<Output> | null> {
    const { run, entryRanges, tombstoneIndex, diversion, maxOutputBytes } = input;
    const { starts, uncoveredEntries } = yield* session.run.readLayout();
    const local = localizeGrid(input.params.grid, starts);
    if (local === null && uncoveredEntries.length === 0) return { output: null, deferredEntries: [], firstStep: 0 };
    const { grid, firstStep } = local ?? { grid: input.params.grid, firstStep: 0 };
    const params = { ...input.params, grid };
    const { results, selectionKey } = session.scan;
    const isCacheable = isCached && diversion === null && selectionKey !== null;
    const requestKey = isCacheable ? toCacheKey([name, params, entryRanges, tombstoneIndex]) : null;
    const key = requestKey && `${requestKey}${selectionKey}`;
    const cached = key === null ? undefined : (results.get(run, key) as CachedOutput<Output> | undefined);
    if (cached !== undefined) return { output: cached.output, deferredEntries: cached.deferredEntries, firstStep };
    const { selections, deferredEntries } = yield* session.select(grid);
    const collector = createCollector(params);
    for (const selection of selections) {
      if (collector.memoryBytes > maxOutputBytes) return null;
      yield* collector.add(selection);
    }
    const output = selections.length === 0 ? null : yield* collector.finish();
    if (key !== null) {
      const memoryBytes = 2 * key.length + 8 * deferredEntries.length + measureArrayBytes(output);
      results.add(run, key, { output, deferredEntries, memoryBytes } satisfies CachedOutput<Output> as Column);
    }
    return { output, deferredEntries, firstStep };
  }

  return {
    forPacks: {
      name,
      *run(input, context) {
        const [session, collector] = [new ScanSession(input, context), createCollector(input.params)];
        for (const position of input.segments.keys()) {
          if (collector.memoryBytes + session.divertedBytes > input.maxOutputBytes) return { kind: 'abandoned' };
          yield* session.visit(position, function* (selection) {
            yield* collector.add(yield* restrictToBlocks(yield* session.assembly.decide(selection)));
          });
        }
        return session.finish(yield* collector.finish(), collector.memoryBytes);
      },
    },
    forRun: {
      name: `${name}-run`,
      run: (input, context) => catchUnavailable(reduceRun(input, new RunSession(input, context))),
    },
  };
}

/** The approximate heap size of a typed array without its contents. */
const arrayOverheadBytes = 200;

/** A view retains its whole buffer. Interned scopes are shared, so they are counted too often. */
function measureArrayBytes(value: unknown): number {
  if (ArrayBuffer.isView(value)) return arrayOverheadBytes + value.buffer.byteLength;
  if (typeof value !== 'object' || value === null) return 0;
  return Object.values(value).reduce((sum: number, item) => sum + measureArrayBytes(item), 0);
}
