/** A search in the form of Tempo's SearchResponse. Grafana refuses an answer with a field that it does not know. */
import type { TraceSummary } from '../../query/filter/trace-check.ts';
import type { AnsweredSet, AnsweredSpan } from '../../query/traceql/answer.ts';
import type { FoundTrace } from '../../query/traceql/find-traces.ts';
import type { Note } from '../../query/traceql/run.ts';
import { anyValue } from './any-value.ts';

/** What Tempo calls a root that it does not have. */
const noRoot = '<root span not yet received>';

/** `hasSets`: false for requests that name no spans. */
export function traceBody({ summary, sets }: FoundTrace, hasSets: boolean): object {
  const { traceId, root, startNs, durationNs, services } = summary;
  return {
    traceID: traceId,
    rootServiceName: root === null || root.service === '' ? noRoot : root.service,
    ...(root === null ? {} : { rootTraceName: root.name }),
    startTimeUnixNano: String(startNs),
    durationMs: Number(durationNs / 1_000_000n),
    ...(hasSets ? { ...setsBody(sets), serviceStats: statsOf(services) } : {}),
  };
}

/** Kiali reads only `spanSet`. Of several sets, Grafana would then show only that one. */
function setsBody(sets: FoundTrace['sets']): object {
  const spanSets = sets.map(setBody);
  return spanSets.length === 1 ? { spanSet: spanSets[0], spanSets } : { spanSets };
}

const statsOf = (services: TraceSummary['services']): object =>
  Object.fromEntries(
    services.map(({ name, spans, errors }) => [
      name,
      { spanCount: spans, ...(errors === 0 ? {} : { errorCount: errors }) },
    ]),
  );

function setBody({ spans, matched, notes }: AnsweredSet): object {
  return { spans: spans.map(spanBody), matched, ...attributesOf(notes) };
}

function spanBody({ spanId, name, startNs, durationNs, attributes }: AnsweredSpan): object {
  return {
    spanID: spanId,
    ...(name === null ? {} : { name }),
    startTimeUnixNano: String(startNs),
    ...(durationNs === 0n ? {} : { durationNanos: String(durationNs) }),
    ...attributesOf(attributes),
  };
}

const attributesOf = (notes: readonly Note[]): object =>
  notes.length === 0 ? {} : { attributes: notes.map((note) => ({ key: note.name, value: anyValue(note) })) };
