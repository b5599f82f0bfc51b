/** Reference implementation of the relatives of spans, as specified in docs/search.md. It does not cover shared IDs. */
import { spanKind } from '../../src/otlp/constants.ts';
import { getCalledAddress, getSpanService, type NaiveRelatives, type NaiveSpan } from './naive-search.ts';

const { server, client, producer, consumer } = spanKind;

/** `trace` has the counted spans of one trace and tenant, none of which names a queue or a database system. */
export function findNaiveRelatives(span: NaiveSpan, trace: readonly NaiveSpan[]): NaiveRelatives {
  const findParent = (child: NaiveSpan) => trace.find(({ spanId }) => spanId === child.parentSpanId);
  const isEntry = (child: NaiveSpan): boolean => {
    const parent = findParent(child);
    if (parent === undefined) return false;
    return child.kind === server || child.kind === consumer || getSpanService(child) !== getSpanService(parent);
  };
  const listAnsweredCalls = (entry: NaiveSpan): NaiveSpan[] => {
    const calls: NaiveSpan[] = [];
    const parent = isEntry(entry) ? findParent(entry) : undefined;
    for (let ancestor = parent; ancestor !== undefined && ancestor.kind !== producer; ancestor = findParent(ancestor)) {
      if (ancestor.kind === client && (ancestor === parent || getCalledAddress(ancestor) !== '')) calls.push(ancestor);
      if (isEntry(ancestor)) break;
    }
    return calls;
  };
  const parent = findParent(span);
  return {
    parent_service: parent === undefined ? [] : [getSpanService(parent)],
    callee: trace.filter((other) => listAnsweredCalls(other).includes(span)).map(getSpanService),
    caller: listAnsweredCalls(span).map(getSpanService),
  };
}
