/**
 * Defines the tasks that reduce columns to partial results, for packs and for batches of run indexes.
 *
 * A run never changes, so the result of a batch is cached (rule S11 in docs/protocol.md). The key has everything else on
 * which the result depends: the visibility, the condition, the parameters with the grid restricted to the batch, the
 * requested entries, which exclude expired blocks and those with duplicate marks, and the newest deletion.
 */
import { MiB } from '../../common/units.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { Column } from '../../store/segments/segment.ts';
import { localizeGrid, type StepGrid } from '../time/step-grid.ts';
import { Kernel } from '../vector/kernel.ts';
import type { PackPart } from '../vector/pack-part.ts';
import { StepBounds } from '../vector/step-bounds.ts';
import { bitwiseOr, rejected } from '../vector/vector-constants.ts';
import { toMask } from '../vector/verdicts.ts';
import { toCacheKey } from './cache-key.ts';
import { applySteps, type PartCollector } from './part-collector.ts';
import { isIndexUnusable, RunSession } from './run-session.ts';
import type { RunInput, RunOutput, RunTask, ScanTask, TaskRun } from './scan-protocol.ts';
import { defineScanTask, type ScanSession } from './scan-session.ts';
import type { Selection } from './selection.ts';

export interface ColumnParams {
  readonly grid: StepGrid;
  /** If false, the results of runs are not cached. */
  readonly isCached?: boolean | undefined;
}

export interface ColumnTask<Params, Output> {
  readonly forPacks: ScanTask<Params, Output>;
  readonly forRuns: RunTask<Params, RunOutput<Output>>;
}

type CollectorFactory<Params, Output> = (params: Params, kernel: Kernel) => PartCollector<Output>;
type BatchResult<Output> = Pick<RunOutput<Output>, 'output' | 'deferredEntries'>;

interface CachedResult<Output> extends Column, BatchResult<Output> {}

/** A task leaves the remaining runs of its batch to another once its output, or its kernel, has grown by this much. */
const maxBatchOutputBytes = 8 * MiB;
const maxBatchKernelBytes = 32 * MiB;

/** With `isCached`, the results of runs are cached. Their size must be that of the typed arrays in them. */
export function defineColumnTask<Params extends ColumnParams, Output>(
  name: string,
  createCollector: CollectorFactory<Params, Output>,
  { isCached = false } = {},
): ColumnTask<Params, Output> {
  function* reduceBatch(input: RunInput<Params>, session: RunSession): WaitingJob<RunOutput<Output>> {
    const { runs, tombstoneIndex, diversion } = input;
    const layouts = yield* session.readLayouts();
    const starts = layouts.flatMap((layout) => layout?.starts ?? []);
    const { grid, firstStep } = localizeGrid(input.params.grid, starts);
    const params = { ...input.params, grid };
    const { results, selectionKey } = session.scan;
    const isCacheable = isCached && params.isCached !== false && diversion === null && selectionKey !== null;
    const requestKey = isCacheable ? toCacheKey([name, params, runs, tombstoneIndex]) : null;
    const key = requestKey && `${requestKey}${selectionKey}`;
    const owner = runs[0] as TaskRun;
    const cached = key === null ? undefined : (results.get(owner, key) as CachedResult<Output> | undefined);
    if (cached !== undefined)
      return { output: cached.output, deferredEntries: cached.deferredEntries, firstStep, columnarSpanCount: 0 };
    yield* session.findCandidates();
    const result = yield* collectRuns(session, (kernel) => createCollector(params, kernel), new StepBounds(grid));
    if (key !== null && !result.deferredEntries.includes(null)) {
      const entry: CachedResult<Output> = { ...result, memoryBytes: 2 * key.length + measureArrayBytes(result) };
      results.add(owner, key, entry);
    }
    return { ...result, firstStep, columnarSpanCount: session.columnarSpanCount };
  }

  return {
    forPacks: defineScanTask(name, function* (session, { params, segments, maxOutputBytes }) {
      const collector = createCollector(params, session.kernel);
      const bounds = new StepBounds(params.grid);
      for (const position of segments.keys()) {
        if (collector.memoryBytes + session.divertedBytes > maxOutputBytes) return { kind: 'abandoned' };
        yield* session.visit(position, (selection, part) => collectPack(session, selection, part, bounds, collector));
      }
      return session.finish(yield* collector.finish(), collector.memoryBytes);
    }),
    forRuns: { name: `${name}-runs`, run: (input, context) => reduceBatch(input, new RunSession(input, context)) },
  };
}

/**
 * Collects a nonempty prefix of the batch. A run that turns out to be unusable may have added some spans already, so
 * the collection then starts again with a new kernel, and ends with that run.
 */
function* collectRuns<Output>(
  session: RunSession,
  createCollector: (kernel: Kernel) => PartCollector<Output>,
  bounds: StepBounds,
): WaitingJob<BatchResult<Output>> {
  const { runs } = session.batch;
  for (let end = runs.length; ;) {
    const deferredEntries: (Int32Array | null)[] = [];
    const selectedRuns = runs.slice(0, end);
    session.columnarSpanCount = 0;
    try {
      const output = yield* Kernel.lend(function* (kernel) {
        const collector = createCollector(kernel);
        let maxKernelBytes = Infinity;
        for (const [position, run] of selectedRuns.entries()) {
          if (collector.memoryBytes > maxBatchOutputBytes || kernel.op.getHeapBytes() > maxKernelBytes) break;
          deferredEntries.push(
            run.state === 'unusable' ? null : yield* session.collect(kernel, position, bounds, collector),
          );
          maxKernelBytes = Math.min(maxKernelBytes, kernel.op.getHeapBytes() + maxBatchKernelBytes);
        }
        return session.columnarSpanCount === 0 ? null : yield* collector.finish();
      });
      return { output, deferredEntries };
    } catch (error) {
      if (!isIndexUnusable(error)) throw error;
      const failed = runs[deferredEntries.length];
      // A failure after the last run cannot be attributed, so none of them is used.
      if (failed === undefined || deferredEntries.length === end || failed.state === 'unusable')
        return { output: null, deferredEntries: selectedRuns.map(() => null) };
      failed.close('unusable');
      if (deferredEntries.some((entries) => entries !== null)) end = deferredEntries.length + 1;
    }
  }
}

function* collectPack(
  session: ScanSession,
  selection: Selection,
  part: PackPart,
  bounds: StepBounds,
  collector: PartCollector<unknown>,
): WaitingJob<void> {
  const { op } = part.kernel;
  const steps = yield* part.readSteps(bounds);
  if (steps.kind === 'common' && steps.step === rejected) return;
  const mask = toMask(part, part.putVerdicts((yield* session.assembly.decide(selection)).verdicts));
  const blockMask = yield* part.selectBlocks(selection.blocks);
  if (blockMask !== null) op.combine(mask, blockMask, part.slotCount, bitwiseOr);
  applySteps(part, mask, steps);
  if (collector.findWholeSpans !== undefined && collector.addSpan !== undefined) {
    const whole = yield* collector.findWholeSpans(part, mask);
    if (whole !== 'no')
      yield* session.assembly.visit({ ...selection, verdicts: part.copyVerdicts(whole) }, collector.addSpan);
  }
  const spanCount = op.countEqual(mask, part.slotCount, 0);
  session.columnarSpanCount += spanCount;
  if (spanCount > 0) yield* collector.add({ part, mask, steps });
}

/** The approximate heap size of a typed array without its contents. */
const arrayOverheadBytes = 200;

/** A view retains its whole buffer. Interned scopes are shared, so they are counted too often. */
function measureArrayBytes(value: unknown): number {
  if (ArrayBuffer.isView(value)) return arrayOverheadBytes + value.buffer.byteLength;
  if (typeof value !== 'object' || value === null) return 0;
  return Object.values(value).reduce((sum: number, item) => sum + measureArrayBytes(item), 0);
}
