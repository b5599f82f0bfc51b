/**
 * Encodes one column of a table for all selected spans of a part, as a cell vector (see vector/wasm/cells.ts). A cell is
 * the value of the span as a whole. A span has no cell if its events have values too, or if the cell needs a note.
 */
import { minuteMs } from '../../common/units.ts';
import { spanIdBytes, traceIdBytes } from '../../otlp/constants.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { listKeyAttributes, parseGroupKey } from '../language/group-key.ts';
import { needsWholeSpans } from '../values/group-values.ts';
import type { Kernel } from '../vector/kernel.ts';
import type { Address, Vector } from '../vector/operators.ts';
import { type ClassFunction, PlainForm } from '../vector/part-classes.ts';
import { Fields, type Part, type PartTraces } from '../vector/part.ts';
import { ScopeClassifier } from '../vector/scope-classifier.ts';
import { bitwiseOr, csvSyntax, jsonSyntax, no, rejected, yes } from '../vector/vector-constants.ts';
import { createColumnReader, getColumnContents, isKeyColumn } from './column-reader.ts';
import { isFilled, type TableColumn, type TableEncoder } from './table-encoder.ts';

/** The selected spans of a part, with the columns that every row needs for its key. */
export interface RowSelection {
  readonly part: Part;
  readonly mask: Vector;
  readonly starts: Address;
  readonly spanIds: Address;
  /** See `readSelectedTraces`. */
  readonly traces: PartTraces;
}

export type CellColumn = (selection: RowSelection) => WaitingJob<Vector>;

interface CellScope {
  readonly key: string;
  readonly scope: BlockScope;
  readonly altersValues: boolean;
}

/** The powers of ten that convert nanoseconds. */
const nanosecondScale = 0;
const millisecondScale = 6;

export class CellColumns {
  readonly syntax: number;
  readonly columns: readonly CellColumn[];
  /** The cell of every class that has no value for a column. */
  readonly unfilledCell: Address;
  readonly #kernel: Kernel;
  readonly #encoder: TableEncoder;

  constructor(encoder: TableEncoder, kernel: Kernel) {
    this.#kernel = kernel;
    this.#encoder = encoder;
    this.syntax = encoder.format === 'csv' ? csvSyntax : jsonSyntax;
    this.unfilledCell = this.#putCell(encoder.encodeCell(null, 0).text, 'state');
    this.columns = encoder.columns.map((column, position) => this.#createColumn(column, position));
  }

  #putCell(text: string, memory: 'scratch' | 'state'): Address {
    const kernel = this.#kernel;
    const length = Buffer.byteLength(text);
    const cell = memory === 'scratch' ? kernel.op.allocateScratch(4 + length) : kernel.op.allocateState(4 + length);
    kernel.setWord(cell, 0, length);
    kernel.bytes.write(text, cell + 4, length);
    return cell;
  }

  #createColumn(column: TableColumn, position: number): CellColumn {
    const { op } = this.#kernel;
    const { syntax } = this;
    switch (column.name) {
      case 'start':
      case 'end': {
        const formatTimes = this.#createTimeFormatter(position);
        return function* (selection) {
          return formatTimes(column.name === 'start' ? selection.starts : yield* selection.part.readEnds(), selection);
        };
      }
      case 'duration':
      case 'duration_ms': {
        const scale = column.name === 'duration' ? nanosecondScale : millisecondScale;
        return function* ({ part, mask }) {
          return op.formatDurations(yield* part.readDurations(), mask, part.slotCount, scale);
        };
      }
      case 'trace_id':
        return function* ({ part, traces: { ids, count, slotTraces } }) {
          yield;
          return op.gather(slotTraces, part.slotCount, op.formatIds(ids, count, traceIdBytes, syntax), rejected);
        };
      case 'span_id':
        return function* ({ part: { slotCount }, mask, spanIds }) {
          yield;
          return op.formatIds(op.locateLongs(spanIds, mask, slotCount), slotCount, spanIdBytes, syntax);
        };
      case 'parent_span_id': {
        const noParentCell = this.#putCell(this.#encoder.encodeCell([''], position).text, 'state');
        return function* ({ part, mask }) {
          const ids = op.combine(yield* part.readParentIds(), mask, part.slotCount, bitwiseOr);
          const cells = op.formatIds(ids, part.slotCount, spanIdBytes, syntax);
          const isRoot = op.choose(ids, part.slotCount, rejected, yes, no);
          return op.replaceUnless(cells, part.slotCount, isRoot, no, noParentCell);
        };
      }
      default:
        return this.#createClassColumn(column, position);
    }
  }

  /** The encoder converts the start of each minute, and the operators add the seconds. */
  #createTimeFormatter(position: number): (times: Address, selection: RowSelection) => Vector {
    const kernel = this.#kernel;
    const { op } = kernel;
    const minutes = op.createKeys();
    const minuteCells: number[] = [];
    return (times, { part: { slotCount }, mask }) => {
      const numbers = op.numberMinutes(times, mask, slotCount, minutes);
      while (minuteCells.length < op.countKeys(minutes)) {
        const startMs = minuteMs * kernel.getKey(minutes, minuteCells.length).readInt32LE();
        const { text, notes } = this.#encoder.encodeCell([startMs], position);
        const isRegular = notes.length === 0 && this.#encoder.hasOneOffset(startMs);
        minuteCells.push(isRegular ? this.#putCell(text, 'state') : rejected);
      }
      const cells = op.gather(numbers, slotCount, kernel.putVector(minuteCells), rejected);
      return op.formatTimes(times, cells, slotCount, this.syntax);
    };
  }

  #createClassColumn({ name, kind }: TableColumn, position: number): CellColumn {
    const kernel = this.#kernel;
    const { op } = kernel;
    const { syntax } = this;
    const reader = createColumnReader(name, undefined);
    const fields = new Fields(getColumnContents(name));
    const key = isKeyColumn(name) ? parseGroupKey(name) : null;
    const [attribute] = key === null ? [] : listKeyAttributes(key);
    const readsIds = key !== null && needsWholeSpans(key);
    const classifier = new ScopeClassifier((scope): CellScope => ({ ...reader.describeScope(scope), scope }));
    const encodeClass: ClassFunction<CellScope> = ({ scope }, bytes, span) => {
      const { shared, origin, owners = [] } = reader.read(scope, bytes, span);
      if (owners.length > 0 || (readsIds && origin === 'label')) return rejected;
      if (!isFilled(shared)) return this.unfilledCell;
      const { text, notes } = this.#encoder.encodeCell(shared, position);
      return notes.length === 0 ? this.#putCell(text, 'scratch') : rejected;
    };
    return function* ({ part, mask }) {
      const scopes = yield* classifier.classify(part);
      const classes = yield* part.readClasses(fields, scopes);
      const { codes, used } = classes.select(mask);
      const hasPlainValues = attribute !== undefined && !scopes.distinct.some(({ altersValues }) => altersValues);
      const form = hasPlainValues ? PlainForm.ofSpanAttribute(attribute) : PlainForm.none;
      const cells = op.formatValues(classes.address, used, form.put(kernel), syntax, kind === 'label');
      yield* classes.resolve(cells, encodeClass);
      return op.gather(codes, part.slotCount, cells, rejected);
    };
  }
}
