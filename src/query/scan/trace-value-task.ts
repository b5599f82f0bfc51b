/**
 * Collects values by trace on a worker: those that log records have for some attributes, or those that root spans have
 * for some keys. It groups the selected spans by their trace and their values.
 */
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { listDerivedRecordTests } from '../filter/stored-record-condition.ts';
import type { GroupKey } from '../language/group-key.ts';
import { createHashDescriber } from '../measure/caveats.ts';
import { defineColumnTask } from '../tasks/column-task.ts';
import type { PartCollector, PartSelection } from '../tasks/part-collector.ts';
import { GroupTable } from '../vector/group-table.ts';
import type { Kernel } from '../vector/kernel.ts';
import { KeyColumn } from '../vector/key-column.ts';
import { encodeKeyValues } from '../vector/key-values.ts';
import type { Keys, Vector } from '../vector/operators.ts';
import { PlainForm } from '../vector/part-classes.ts';
import { Fields, type Part, readSelectedTraces } from '../vector/part.ts';
import { ignoreScopes } from '../vector/scope-classifier.ts';
import { compileSelector } from '../vector/selector.ts';
import { bitwiseOr, no, rejected } from '../vector/vector-constants.ts';
import type { StepGrid } from '../time/step-grid.ts';

export type TraceValueSource =
  /** An encoded AnyValue, which a record may lack. */
  | { readonly kind: 'record-attribute'; readonly name: string }
  /** `namedKey` is the key of the query that a caveat about hashing names, if one is needed. */
  | { readonly kind: 'key'; readonly key: GroupKey; readonly namedKey: GroupKey | null };

interface TraceValueParams {
  readonly grid: StepGrid;
  readonly sources: readonly TraceValueSource[];
}

export interface TraceValueRows {
  /** Streams of keys (see wasm/merge.ts), of which the first is the trace ID. */
  readonly chunks: readonly Uint8Array[];
  readonly rowCount: number;
  readonly caveats: readonly string[];
}

type ValueReader = (part: Part, mask: Vector) => WaitingJob<Vector>;

/** Anything but one plain attribute gets the number of an empty list, which conflicts with all values. */
function createRecordReader(name: string, kernel: Kernel, dictionary: Keys): ValueReader {
  const fields = new Fields({ attributeKeys: [name] });
  const form = PlainForm.ofSpanOrEventAttribute(name);
  const irregular = kernel.addKey(dictionary, encodeKeyValues([]));
  const operands = listDerivedRecordTests({ kind: 'attribute', key: name, test: { kind: 'exists' } });
  const selectDerived = compileSelector({ kind: 'or', operands });
  return function* (part, mask) {
    const { op } = kernel;
    const { slotCount } = part;
    const derived = yield* selectDerived(part);
    const classes = yield* part.readClasses(fields, ignoreScopes(part));
    const { codes, used } = classes.select(mask);
    const values = op.gather(
      codes,
      slotCount,
      op.numberEncodedValues(classes.address, used, form.put(kernel), dictionary, irregular),
      rejected,
    );
    if (derived === 'no') return values;
    if (typeof derived === 'string')
      return op.combine(op.createVector(irregular, slotCount), mask, slotCount, bitwiseOr);
    return op.replaceUnless(values, slotCount, derived, no, irregular);
  };
}

class TraceValueCollector implements PartCollector<TraceValueRows> {
  readonly #table: GroupTable;
  readonly #readers: readonly ValueReader[];
  readonly #caveats = new Set<string>();

  constructor({ sources }: TraceValueParams, kernel: Kernel) {
    this.#table = new GroupTable(kernel, {
      keyCount: 1 + sources.length,
      hasSteps: false,
      numbers: [],
      distinctCount: 0,
    });
    this.#readers = sources.map((source, position) => {
      const dictionary = this.#table.getDictionary(1 + position);
      if (source.kind === 'record-attribute') return createRecordReader(source.name, kernel, dictionary);
      const describeScope = source.namedKey && createHashDescriber(source.namedKey, source.key);
      const column = new KeyColumn(source.key, {
        kernel,
        dictionary,
        purpose: 'group',
        describeScope,
        caveats: this.#caveats,
      });
      return (part, mask) => column.read(part, mask);
    });
  }

  get memoryBytes(): number {
    return this.#table.rowBytes;
  }

  *add({ part, mask, steps }: PartSelection): WaitingJob<void> {
    const table = this.#table;
    const { op } = part.kernel;
    const { ids, count, slotTraces } = yield* readSelectedTraces(part, mask);
    const keys = [
      op.gather(slotTraces, part.slotCount, op.numberTraces(ids, count, table.getDictionary(0), false), rejected),
    ];
    for (const read of this.#readers) keys.push(yield* read(part, mask));
    op.countSlots(table.address, table.addRows(part.slotCount, mask, keys, steps), part.slotCount, false);
  }

  *finish(): WaitingJob<TraceValueRows> {
    const chunks: Uint8Array[] = [];
    for (const { keys } of this.#table.listRowChunks()) {
      chunks.push(keys);
      yield;
    }
    return { chunks, rowCount: this.#table.rowCount, caveats: [...this.#caveats] };
  }
}

export const traceValuesTask = defineColumnTask(
  'trace-values',
  (params: TraceValueParams, kernel) => new TraceValueCollector(params, kernel),
  { isCached: true },
);
