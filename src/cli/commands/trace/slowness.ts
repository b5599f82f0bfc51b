/** How slow the request of a trace was for its kind: a sentence for people, so it may be missing. */
import { shorterThan } from '../../../common/duration-quantile.ts';
import { slowerText, usualCallsMin } from '../../../common/format.ts';
import type { UsualCalls } from '../../../common/http-answers.ts';
import { type ReadSpan, readingSpans } from '../../../otlp/read-trace.ts';
import { formatQuery } from '../../../query/language/format-query.ts';
import { spanKinds } from '../../../query/language/query-words.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { clean } from '../../output/terminal-text.ts';
import { queryString } from '../../client/trace-pages.ts';

/** Nobody waits longer for it. */
const patienceMs = 1_000;

/** `trace` is TracesData bytes. null: nobody knows. */
export async function slownessSentence(
  url: string,
  trace: Uint8Array,
  consistency: string | null,
): Promise<string | null> {
  const root = firstRoot(trace);
  if (root === null) return null;
  const { name, kind, startTimeUnixNano: startNs, endTimeUnixNano: endNs } = root;
  const service = root.resource.serviceName;
  const operation = {
    kind: 'and',
    of: [
      { kind: 'service', test: { kind: 'equals', text: service } },
      { kind: 'operation', test: { kind: 'equals', text: name } },
    ],
  } as const;
  const q = formatQuery({ traces: { kind: 'some', spans: operation }, lastMs: null });
  const path = `/api/v1/usual${queryString({ q, at: String(startNs).padStart(17, '0'), consistency })}`;
  try {
    const answer = await fetchJson(url, path, { signal: AbortSignal.timeout(patienceMs) });
    const { operations } = answer as { readonly operations: readonly UsualCalls[] };
    const usual = operations.find((one) => one.kind === spanKinds[kind] && one.to === '');
    if (usual === undefined || usual.calls < usualCallsMin) return null;
    const slower = slowerText(shorterThan(usual.fineDurations, Number(endNs - startNs)), usual.calls);
    return `${clean(`${service} ${name}`)} was ${slower}.`;
  } catch {
    // Nodes before version 0.4.0 do not know.
    return null;
  }
}

function firstRoot(trace: Uint8Array): ReadSpan | null {
  let root: ReadSpan | null = null;
  for (const span of readingSpans(trace)) {
    const isRoot = /^0*$/.test(span.parentSpanId) || span.parentSpanId === span.spanId;
    if (isRoot && (root === null || span.startTimeUnixNano < root.startTimeUnixNano)) root = span;
  }
  return root;
}
