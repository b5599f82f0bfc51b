/**
 * The worker's part of a tabular export: it encodes the selected spans of parts, without opening their packs.
 *
 * row-encoder.ts defines the rows of a span. A span is *regular* if that is one row with its own values: it meets the
 * condition, no column and no tested attribute is in one of its events, it overrides no tested value, and no cell needs
 * a note. The operators join the cells of regular spans. Each other span is assembled from columns and passed to the row
 * encoder.
 */
import type { TableFormat } from '../../common/export-stream.ts';
import { kindTag } from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { compileAmbiguitySelector } from '../measure/amounts/paired-spans.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import { type ColumnParams, defineColumnTask } from '../tasks/column-task.ts';
import type { PartCollector, PartSelection } from '../tasks/part-collector.ts';
import { fromPortableCondition, type PortableCondition } from '../tasks/portable-condition.ts';
import type { Kernel } from '../vector/kernel.ts';
import type { Vector } from '../vector/operators.ts';
import { Fields, type Part, readSelectedTraces } from '../vector/part.ts';
import { deselect, PartialSpanReader } from '../vector/partial-spans.ts';
import { ScopeClassifier } from '../vector/scope-classifier.ts';
import { compileSelector, type Selector } from '../vector/selector.ts';
import { bitwiseOr, minimum, rejected, spanHeaderBytes } from '../vector/vector-constants.ts';
import { selectEqual, selectUndecided, toMask, type Verdicts } from '../vector/verdicts.ts';
import { CellColumns, type RowSelection } from './cell-columns.ts';
import { isKeyColumn } from './column-reader.ts';
import { RowEncoder } from './row-encoder.ts';
import type { SpanTraits } from './span-chunk.ts';
import {
  type CollectedSpans,
  formatOrigin,
  formatScopeOrigin,
  type PageBounds,
  spanChunkBytes,
  SpanList,
} from './span-list.ts';
import { type TableColumn, TableEncoder } from './table-encoder.ts';

/** None of the columns is a key of the root span. See `RowRules` for the condition. */
export interface TableRowParams extends ColumnParams {
  readonly columns: readonly TableColumn[];
  readonly format: TableFormat;
  readonly timeZone: string;
  readonly condition: PortableCondition;
  readonly isWidened: boolean;
  readonly bounds: PageBounds;
}

export interface TableRows {
  readonly spans: CollectedSpans;
  readonly filledColumns: ReadonlySet<string>;
}

interface PartCells extends RowSelection {
  /** Per column of the table. */
  readonly cells: readonly Vector[];
  /** Two masks, which divide the selected spans that may have a row. */
  readonly regular: Vector;
  readonly irregular: Vector;
}

const kindFields = new Fields({ fieldTags: [kindTag] });

class TableRowCollector implements PartCollector<TableRows> {
  readonly #names: readonly string[];
  readonly #list: SpanList;
  readonly #rowEncoder: RowEncoder;
  readonly #cellColumns: CellColumns;
  /** Null if the row encoder needs whole spans. */
  readonly #partialSpans: PartialSpanReader | null;
  readonly #selectAmbiguous: Selector;
  /** Null unless the scan selects more spans than the condition does. */
  readonly #selectExact: Selector | null;
  readonly #originClassifier = new ScopeClassifier((scope) => ({ key: formatScopeOrigin(scope) }));

  constructor(params: TableRowParams, kernel: Kernel) {
    const { columns, format, timeZone, isWidened } = params;
    const condition = fromPortableCondition(params.condition);
    const encoder = new TableEncoder(columns, format, timeZone);
    this.#names = columns.map(({ name }) => name);
    this.#list = new SpanList(params.bounds);
    this.#rowEncoder = new RowEncoder(encoder, { condition, isWidened });
    this.#cellColumns = new CellColumns(encoder, kernel);
    const { contents } = this.#rowEncoder;
    this.#partialSpans = contents && new PartialSpanReader(contents);
    this.#selectAmbiguous = compileAmbiguitySelector(condition);
    this.#selectExact = isWidened ? compileSelector(condition) : null;
  }

  get memoryBytes(): number {
    return this.#list.memoryBytes;
  }

  *findWholeSpans(part: Part, mask: Vector): WaitingJob<Verdicts> {
    if (this.#partialSpans !== null) return yield* this.#partialSpans.takeWholeSpans(part, mask);
    const whole = selectEqual(part, (yield* this.#readCells(part, mask)).irregular, 0);
    deselect(part, mask, whole);
    return whole;
  }

  readonly addSpan: SpanVisitor = (scope, bytes, fields) =>
    this.#list.add(scope, bytes, fields, this.#rowEncoder.encode);

  *add({ part, mask }: PartSelection): WaitingJob<void> {
    const cells = yield* this.#readCells(part, mask);
    yield* this.#addRegularSpans(cells);
    if (this.#partialSpans !== null) yield* this.#partialSpans.visit(part, cells.irregular, this.addSpan);
  }

  *#readCells(part: Part, mask: Vector): WaitingJob<PartCells> {
    const { op } = part.kernel;
    const { slotCount } = part;
    const selection: RowSelection = {
      part,
      mask,
      starts: yield* part.readStarts(),
      spanIds: yield* part.readSpanIds(),
      traces: yield* readSelectedTraces(part, mask),
    };
    const regular = op.copyVector(mask, slotCount);
    const cells: Vector[] = [];
    for (const readColumn of this.#cellColumns.columns) {
      const column = yield* readColumn(selection);
      cells.push(column);
      // The address of a cell is positive.
      op.combine(regular, column, slotCount, minimum);
    }
    const exact = this.#selectExact === null ? 'yes' : yield* this.#selectExact(part);
    deselect(part, regular, selectUndecided(part, exact));
    deselect(part, regular, yield* this.#selectAmbiguous(part));
    const irregular = op.combine(op.choose(regular, slotCount, 0, rejected, 0), mask, slotCount, bitwiseOr);
    op.combine(regular, toMask(part, exact), slotCount, bitwiseOr);
    return { ...selection, cells, regular, irregular };
  }

  *#addRegularSpans({ part, starts, spanIds, traces, cells, regular }: PartCells): WaitingJob<void> {
    const { kernel, slotCount } = part;
    const { op } = kernel;
    const slots = op.listEqual(regular, slotCount, 0);
    const spanCount = kernel.getWord(slots);
    if (spanCount === 0) return;
    const { filledColumns } = this.#rowEncoder;
    for (const [position, name] of this.#names.entries()) {
      if (!isKeyColumn(name) || filledColumns.has(name)) continue;
      const selected = op.combine(cells[position] as Vector, regular, slotCount, bitwiseOr);
      if (op.countEqual(selected, slotCount, this.#cellColumns.unfilledCell) < spanCount) filledColumns.add(name);
    }
    const { traits, slotTraits } = yield* this.#readTraits(part, regular);
    const traceIds = op.gather(traces.slotTraces, slotCount, traces.ids, rejected);
    const { syntax } = this.#cellColumns;
    const columns = kernel.putVector(cells);
    // The fields of `RowSource` in vector/wasm/cells.ts.
    const source = kernel.putVector([syntax, starts, traceIds, spanIds, slotTraits, columns, cells.length]);
    op.sortSlots(slots, starts);
    const headers = op.allocateScratch(spanHeaderBytes * spanCount);
    const mark = op.markScratch();
    for (let start = 0; start < spanCount;) {
      const { bytes, next } = kernel.copyStream(op.writeSpanChunk(source, slots, start, spanChunkBytes, headers));
      op.releaseScratch(mark);
      this.#list.addChunk({
        headers: kernel.copyBytes(headers, spanHeaderBytes * (next - start)),
        contents: bytes,
        traits,
      });
      start = next;
      yield;
    }
  }

  *#readTraits(part: Part, mask: Vector): WaitingJob<{ readonly traits: SpanTraits[]; readonly slotTraits: Vector }> {
    const classes = yield* part.readClasses(kindFields, yield* this.#originClassifier.classify(part));
    const { codes, used } = classes.select(mask);
    const traits: SpanTraits[] = [];
    yield* classes.resolve(
      used,
      ({ key }, _, { kind }) => traits.push({ origin: formatOrigin(kind, key), rows: 1, warnings: [], notes: [] }) - 1,
      0,
    );
    return { traits, slotTraits: part.kernel.op.gather(codes, part.slotCount, used, rejected) };
  }

  *finish(): WaitingJob<TableRows> {
    yield;
    return { spans: this.#list.finish(), filledColumns: this.#rowEncoder.filledColumns };
  }
}

export const tableRowsTask = defineColumnTask(
  'table-rows',
  (params: TableRowParams, kernel) => new TableRowCollector(params, kernel),
);
