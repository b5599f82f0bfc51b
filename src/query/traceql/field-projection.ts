/** Determines which parts of a span TraceQL fields read, so that a query decodes only those columns and log records. */
import { kindTag, nameTag, statusTag, traceStateTag } from '../../otlp/span-fields.ts';
import type { SpanProjection } from '../../store/segments/class-column.ts';
import type { SpanCondition } from '../language/query.ts';
import { everyRecord, hasAttribute } from '../language/record-condition.ts';
import { type Expression, getEventOrLinkLevel, listFields, type TraceqlField } from './ast.ts';

const tagsByIntrinsic: Readonly<Record<string, number>> = {
  name: nameTag,
  kind: kindTag,
  status: statusTag,
  statusMessage: statusTag,
};

/** Returns null if a field depends on IDs, times, events, links or other spans. */
export function toProjection(fields: readonly TraceqlField[], { readsTraceState = false } = {}): SpanProjection | null {
  const fieldTags = readsTraceState ? [traceStateTag] : [];
  const attributeKeys: string[] = [];
  for (const field of fields) {
    if (getEventOrLinkLevel(field) !== null) return null;
    if (field.kind === 'attribute') {
      if (field.level === '' || field.level === 'span') attributeKeys.push(field.name);
      continue;
    }
    const tag = tagsByIntrinsic[field.name];
    if (tag === undefined) return null;
    fieldTags.push(tag);
  }
  return { fieldTags, attributeKeys };
}

/** Returns the attributes of a resource or scope that the fields can read. */
export const listScopeKeys = (fields: readonly TraceqlField[]): string[] =>
  fields.filter(({ kind }) => kind === 'attribute').map(({ name }) => name);

/** Selects the log records whose events the fields can read, or returns undefined if they read no events. */
export function buildLogRecordCondition(fields: readonly TraceqlField[]): SpanCondition | undefined {
  const eventFields = fields.filter((field) => getEventOrLinkLevel(field) === 'event');
  const operands = eventFields.map(({ kind, name }) => (kind === 'attribute' ? hasAttribute(name) : everyRecord));
  return operands.length === 0 ? undefined : { kind: 'or', operands };
}

/** Like `buildLogRecordCondition`, but also selects the records that can meet a filter by lacking an attribute. */
export function buildFilterRecordCondition(filter: Expression): SpanCondition | undefined {
  const stack = [filter];
  for (let node = stack.pop(); node !== undefined; node = stack.pop()) {
    if (node.kind === 'and' || node.kind === 'or') stack.push(node.left, node.right);
    else if (canNegate(node) && listFields(node).some((field) => getEventOrLinkLevel(field) === 'event'))
      return everyRecord;
  }
  return buildLogRecordCondition(listFields(filter));
}

/** Whether a term has the form `x = nil` or `!x`, or tests the result of another test, as in `(x = 1) = false`. */
function canNegate(term: Expression): boolean {
  if (term.kind === 'missing' || term.kind === 'not') return true;
  const operands = 'left' in term ? [term.left, term.right] : 'operand' in term ? [term.operand] : [];
  return operands.some((operand) => ('left' in operand || 'operand' in operand) && operand.type === 'bool');
}
