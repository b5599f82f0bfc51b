/** Selects spans by their traces: the probe side of joins, of log records and of tombstones. */
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { RunHost, TraceDiversion, TraceFilter } from '../tasks/scan-protocol.ts';
import { findTraceRow, type SharedTraceIds } from '../tasks/trace-id-set.ts';
import type { Kernel } from './kernel.ts';
import type { Vector } from './operators.ts';
import { PlainForm } from './part-classes.ts';
import { Fields, type Part, type PartTraces, readSelectedTraces } from './part.ts';
import { ignoreScopes } from './scope-classifier.ts';
import { no, rejected, yes } from './vector-constants.ts';
import { combineVerdicts, simplifyVerdicts, toMask, type Verdicts } from './verdicts.ts';

/** A probe of a set in shared memory takes as long as copying and erasing this many bytes of its IDs. */
const bytesPerHostProbe = 256;

/** Returns the row of each trace in a set, or `rejected`. A large set is not copied into the kernel for a few packs. */
export function probeTraces(kernel: Kernel, { ids, count, areOfPack }: PartTraces, set: SharedTraceIds): Vector {
  const { op } = kernel;
  const costBytes = areOfPack === true ? bytesPerHostProbe * (count - op.countEqual(ids, count, rejected)) : Infinity;
  if (kernel.isWorthSharing(set.ids, costBytes))
    return op.probeTraces(ids, count, kernel.share(set.ids), kernel.share(set.slots), set.slots.length, set.seed);
  return kernel.putVector(
    kernel.copyVector(ids, count).map((id) => (id === rejected ? id : findTraceRow(set, kernel.bytes, id))),
  );
}

/** Gives each slot the verdict of its trace. A slot that is rejected gets `no`. */
function expandTraceVerdicts(part: Part, { slotTraces }: PartTraces, traceVerdicts: Vector): Verdicts {
  return simplifyVerdicts(part, part.kernel.op.gather(slotTraces, part.slotCount, traceVerdicts, no));
}

/** Returns the verdicts with `no` for the spans that the filter rejects. */
export function* selectTraces(part: Part, verdicts: Verdicts, { mode, traceIds }: TraceFilter): WaitingJob<Verdicts> {
  if (verdicts === 'no') return 'no';
  const traces = yield* readSelectedTraces(part, toMask(part, verdicts));
  const rows = probeTraces(part.kernel, traces, traceIds);
  const isOnly = mode === 'only';
  const traceVerdicts = part.kernel.op.choose(rows, traces.count, rejected, isOnly ? no : yes, isOnly ? yes : no);
  return combineVerdicts(part, verdicts, expandTraceVerdicts(part, traces, traceVerdicts), 'and');
}

/** Finds the spans that a log record may change. */
export class DiversionProbe {
  readonly #traceIds: SharedTraceIds | null;
  readonly #recorded;

  constructor({ traceIds, recordedValues }: TraceDiversion) {
    this.#traceIds = traceIds;
    this.#recorded =
      recordedValues?.keys.map((key, position) => ({
        fields: new Fields({ attributeKeys: [key] }),
        form: PlainForm.ofSpanAttribute(key),
        offsets: recordedValues.offsets[position] as Int32Array,
        bytes: recordedValues.bytes,
      })) ?? null;
  }

  /** Returns `yes` or `no` for the spans whose verdict is not `no`. It leaves `verdicts` unchanged. */
  *select(part: Part, verdicts: Verdicts): WaitingJob<Verdicts> {
    if (verdicts === 'no') return 'no';
    if (this.#traceIds === null) return 'yes';
    const { kernel, slotCount } = part;
    const { op } = kernel;
    const mask = toMask(part, verdicts);
    const traces = yield* readSelectedTraces(part, mask);
    const rows = probeTraces(kernel, traces, this.#traceIds);
    const hasRecords = expandTraceVerdicts(part, traces, op.choose(rows, traces.count, rejected, no, yes));
    if (hasRecords === 'no' || this.#recorded === null) return hasRecords;
    const slotRows = op.gather(traces.slotTraces, slotCount, rows, rejected);
    let mayChange: Verdicts = 'no';
    for (const { fields, form, offsets, bytes } of this.#recorded) {
      const classes = yield* part.readClasses(fields, ignoreScopes(part));
      const differing = op.findDifferingValues(
        slotRows,
        classes.select(mask).codes,
        slotCount,
        classes.address,
        form.put(kernel),
        kernel.share(offsets),
        kernel.share(bytes),
      );
      mayChange = combineVerdicts(part, mayChange, simplifyVerdicts(part, differing), 'or');
    }
    return mayChange;
  }
}

/**
 * Finds the spans in a mask whose trace has the fingerprint of a deleted one, in any tenant. `filter` has a bit for the
 * fingerprint of each deleted trace, so that the main thread is asked only about a few.
 */
export function* selectDeletedTraces(
  part: Part,
  mask: Vector,
  filter: Uint8Array,
  host: Pick<RunHost, 'findDeletedFingerprints'>,
): WaitingJob<Verdicts> {
  const { kernel } = part;
  const traces = yield* readSelectedTraces(part, mask);
  const fingerprints = kernel.op.filterFingerprints(traces.ids, traces.count, kernel.share(filter), 8 * filter.length);
  const suspects = kernel.copyList(kernel.op.listEqual(traces.ids, traces.count, 0));
  if (suspects.length === 0) return 'no';
  const suspectFingerprints = Float64Array.from(suspects, (trace) => kernel.getDouble(fingerprints, trace));
  const deleted = yield* waitFor(host.findDeletedFingerprints(suspectFingerprints));
  const traceVerdicts = kernel.op.createVector(no, traces.count);
  for (const suspect of deleted) kernel.setWord(traceVerdicts, suspects[suspect] as number, yes);
  return expandTraceVerdicts(part, traces, traceVerdicts);
}
