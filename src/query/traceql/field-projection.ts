/** Determines which parts of a span TraceQL fields read, so that a query decodes only those columns and log records. */
import { kindTag, nameTag, statusTag, traceStateTag } from '../../otlp/span-fields.ts';
import type { SpanProjection } from '../../store/packs/span-classes.ts';
import type { SpanCondition } from '../language/query.ts';
import { everyRecord, hasAttribute } from '../language/record-condition.ts';
import { getEventOrLinkLevel, type TraceqlField } from './ast.ts';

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

/** Selects the log records whose events the fields can read, or returns undefined if they read no events. */
export function buildLogRecordCondition(fields: readonly TraceqlField[]): SpanCondition | undefined {
  const eventFields = fields.filter((field) => getEventOrLinkLevel(field) === 'event');
  const operands = eventFields.map(({ kind, name }) => (kind === 'attribute' ? hasAttribute(name) : everyRecord));
  return operands.length === 0 ? undefined : { kind: 'or', operands };
}
