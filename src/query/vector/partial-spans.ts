/**
 * Assembles single spans from the columns of a part, for code that is written for whole spans. Such a span has its IDs,
 * its times and the fields of a projection, and each attribute is in its own event. It costs far more than a class, but
 * no pack is opened for it.
 */
import { eventNameKey, spanIdBytes, traceIdBytes } from '../../otlp/constants.ts';
import {
  endTimeTag,
  parentSpanIdTag,
  SpanFields,
  spanIdTag,
  startTimeTag,
  traceIdTag,
} from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import { mergeProjections, type SpanProjection } from '../../store/segments/class-column.ts';
import { runColumns } from '../../store/segments/run-columns.ts';
import { getConditionHandler } from '../filter/condition-kinds.ts';
import { type GroupKey, readsSpanId } from '../language/group-key.ts';
import type { SpanCondition } from '../language/query.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import { AttributeReader } from '../values/attribute-reader.ts';
import { createGroupValueReader } from '../values/group-values.ts';
import { EventRestorer } from './event-restorer.ts';
import type { Address, Vector } from './operators.ts';
import type { ClassFunction, PartClasses } from './part-classes.ts';
import { Fields, type Part } from './part.ts';
import { RunPart } from './run-part.ts';
import type { PartScopes } from './scope-classifier.ts';
import { bitwiseOr, no, rejected, yes } from './vector-constants.ts';
import { simplifyVerdicts, toMask, type Verdicts } from './verdicts.ts';

/** What a computation reads from a span besides its own ID, its trace ID and its times. */
export interface SpanContents extends SpanProjection {
  readonly readsParentId?: boolean;
}

export const mergeSpanContents = (contents: readonly SpanContents[]): SpanContents => ({
  ...mergeProjections(contents),
  readsParentId: contents.some(({ readsParentId = false }) => readsParentId),
});

export const getKeyContents = (key: GroupKey): SpanContents => ({
  ...createGroupValueReader(key).projection,
  readsParentId: readsSpanId(key),
});

/** Returns null if the condition needs whole spans. */
export function findConditionContents(condition: SpanCondition): SpanContents | null {
  if (condition.kind === 'duration' || condition.kind === 'trace-id') return {};
  if (condition.kind === 'span-id') return { readsParentId: condition.field === 'parent_span_id' };
  if (!('operands' in condition)) return getConditionHandler(condition).projection;
  const contents = [condition.operands].flat().map(findConditionContents);
  if (condition.kind === 'predicate') contents.push(condition.projection ?? null);
  return contents.every((operand) => operand !== null) ? mergeSpanContents(contents) : null;
}

const timeBytes = 8;
const maxIdAndTimeBytes = 2 + traceIdBytes + 2 * (2 + spanIdBytes) + 2 * (1 + timeBytes);
const spansPerYield = 32;
const eventNameFields = new Fields({ attributeKeys: [eventNameKey] });

/** Removes the spans whose verdict is not `no` from a mask. */
export function deselect(part: Part, mask: Vector, verdicts: Verdicts): void {
  const { op } = part.kernel;
  if (verdicts === 'no') return;
  op.combine(mask, op.choose(toMask(part, verdicts), part.slotCount, 0, rejected, 0), part.slotCount, bitwiseOr);
}

const keepScopes = ({ scopes }: Part): PartScopes<BlockScope> => ({ distinct: scopes, positions: [...scopes.keys()] });

export class PartialSpanReader {
  readonly #fields: Fields;
  readonly #readsParentId: boolean;
  readonly #restorer: EventRestorer;
  /** Null unless the names of events are read. */
  readonly #eventNames: AttributeReader | null;
  readonly #buffer = new FieldBuffer(maxIdAndTimeBytes);

  constructor({ readsParentId = false, ...projection }: SpanContents) {
    this.#fields = new Fields(projection, [runColumns.eventLayouts]);
    this.#readsParentId = readsParentId;
    this.#restorer = new EventRestorer(this.#fields.attributeKeys);
    this.#eventNames = this.#fields.attributeKeys.includes(eventNameKey) ? new AttributeReader(eventNameKey) : null;
  }

  /**
   * Returns the selected spans for which a partial span does not suffice, and removes them from the mask. Amounts are
   * paired with events only if some event or link has an attribute, which a partial span may omit. That matters only if
   * a span has both an attribute `event.name` and a named event.
   */
  *takeWholeSpans(part: Part, mask: Vector): WaitingJob<Verdicts> {
    const names = this.#eventNames;
    if (names === null) return 'no';
    const classes = yield* part.readClasses(eventNameFields, keepScopes(part));
    const { codes, used } = classes.select(mask);
    const findAmbiguity: ClassFunction<BlockScope> = (scope, bytes, fields) => {
      const hasAttribute = (names.readOwn(bytes, fields) ?? names.readInherited(scope)) !== null;
      return hasAttribute && names.readNested(bytes, fields).length > 0 ? yes : no;
    };
    yield* classes.resolve(used, findAmbiguity, 0);
    const whole = simplifyVerdicts(part, part.kernel.op.gather(codes, part.slotCount, used, no));
    deselect(part, mask, whole);
    return whole;
  }

  /** Visits the selected spans. The visitor may run operators. */
  *visit(part: Part, mask: Vector, visit: SpanVisitor): WaitingJob<void> {
    const { kernel } = part;
    const slots = kernel.copyList(kernel.op.listEqual(mask, part.slotCount, 0));
    if (slots.length === 0) return;
    const classes = yield* part.readClasses(this.#fields, keepScopes(part));
    const { codes } = classes.select(mask);
    const { ids, slotTraces } = yield* part.readTraces();
    const spanIds = yield* part.readSpanIds();
    const parentIds = this.#readsParentId ? yield* part.readParentIds() : null;
    const starts = yield* part.readStarts();
    const ends = yield* part.readEnds();
    const buffer = this.#buffer;
    const fields = new SpanFields();
    const putId = (tag: number, address: Address, length: number): void => {
      buffer.putByte(tag);
      buffer.putByte(length);
      buffer.putBytes(kernel.bytes, address, length);
    };
    const putTime = (tag: number, address: Address): void => {
      buffer.putByte(tag);
      buffer.putBytes(kernel.bytes, address, timeBytes);
    };
    let bufferedCode = -1;
    let classBytes = 0;
    for (const [position, slot] of slots.entries()) {
      const code = kernel.getWord(codes, slot);
      if (code !== bufferedCode) classBytes = this.#writeClass(part, classes, code);
      bufferedCode = code;
      // These come last, so that they replace the stand-in for a parent ID that a class may have.
      buffer.length = classBytes;
      putId(traceIdTag, kernel.getWord(ids, kernel.getWord(slotTraces, slot)), traceIdBytes);
      putId(spanIdTag, spanIds + spanIdBytes * slot, spanIdBytes);
      const parentId = parentIds === null ? rejected : kernel.getWord(parentIds, slot);
      if (parentId !== rejected) putId(parentSpanIdTag, parentId, spanIdBytes);
      putTime(startTimeTag, starts + timeBytes * slot);
      putTime(endTimeTag, ends + timeBytes * slot);
      // Decoders cache by the identity of a buffer, so each span needs its own view.
      const bytes = buffer.bytes.subarray(0, buffer.length);
      fields.read(bytes, 0, bytes.length);
      visit(classes.scopes[kernel.getWord(classes.scopePositions, code)] as BlockScope, bytes, fields);
      if (position % spansPerYield === spansPerYield - 1) yield;
    }
  }

  /** Replaces the contents of the buffer, and returns their size. */
  #writeClass(part: Part, classes: PartClasses<BlockScope>, code: number): number {
    const stored = classes.getPartialSpan(code);
    // The classes of a pack keep the attributes of an event together.
    const restored = part instanceof RunPart ? this.#restorer.restore(stored) : stored;
    const buffer = this.#buffer;
    buffer.length = 0;
    buffer.reserve(restored.length + maxIdAndTimeBytes);
    buffer.putBytes(restored, 0, restored.length);
    return buffer.length;
  }
}
