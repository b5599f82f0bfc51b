/** Determines which parts of a span TraceQL fields read, so that a query over packs decodes only those columns. */
import { kindTag, nameTag, statusTag, traceStateTag } from '../../otlp/span-fields.ts';
import type { SpanProjection } from '../../store/packs/span-classes.ts';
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
