/** Finds the text that made a conversation match a search, for display in its row. */
import type { TurnStep, TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { getJson, type QueryParameters, logOnly } from '../../api.ts';
import { capitalize } from '../../format.ts';
import { unquoteQueryString } from '../../search-box/query-syntax.ts';

export interface MatchExcerpt {
  /** Who produced the text, such as `User` or the name of a tool. */
  readonly source: string;
  readonly before: string;
  readonly match: string;
  readonly after: string;
}

export interface SearchTerm {
  readonly text: string;
  /** The role that `said.user:` and similar conditions require, or null for any. */
  readonly role: string | null;
}

/** Matches a text condition. It also consumes other quoted strings, whose content could resemble such a condition. */
const conditionPattern = /(?<![^\s{(])(?:text|said(?:\.(\w+))?):("(?:[^"\\]|\\.)*"|[^\s(){}"]+)|"(?:[^"\\]|\\.)*"/g;

/** Returns the texts that the query searches for. Negated conditions are omitted. */
export const parseSearchTerms = (q: string): SearchTerm[] =>
  Array.from(q.matchAll(conditionPattern)).flatMap(([, role = null, value]) =>
    value === undefined ? [] : [{ text: unquoteQueryString(value), role }],
  );

const contextChars = { before: 30, after: 120 };

/** Returns the first match in the messages, tool calls and errors of the steps, or null if there is none. */
export function findExcerpt(steps: readonly TurnStep[], terms: readonly SearchTerm[]): MatchExcerpt | null {
  for (const { role, source, text } of steps.flatMap(listTexts))
    for (const term of terms) {
      const offset = term.role === null || term.role === role ? text.indexOf(term.text) : -1;
      if (offset === -1) continue;
      const start = Math.max(0, offset - contextChars.before);
      const end = offset + term.text.length;
      return {
        source,
        before: `${start > 0 ? '…' : ''}${text.slice(start, offset).toWellFormed()}`,
        match: term.text,
        after: `${text.slice(end, end + contextChars.after).toWellFormed()}${end + contextChars.after < text.length ? '…' : ''}`,
      };
    }
  return null;
}

function listTexts({ said: messages, tool, error }: TurnStep): { role: string; source: string; text: string }[] {
  const messageTexts = messages.flatMap(({ role, parts }) =>
    parts.map((part) => ({
      role,
      source: capitalize(role),
      text:
        'text' in part
          ? part.text
          : part.kind === 'call'
            ? `${part.name} ${part.args ?? ''}`
            : 'value' in part
              ? part.value
              : part.source,
    })),
  );
  const toolTexts =
    tool === null ? [] : [tool.result, tool.args].map((text) => ({ role: 'tool', source: tool.name, text }));
  return [...messageTexts, ...toolTexts, { role: '', source: 'Error', text: error }].map((entry) => ({
    ...entry,
    text: entry.text ?? '',
  }));
}

/** By trace ID. Null if the trace matches outside its new messages, for example in an attribute. */
export type ExcerptsByTrace = ReadonlyMap<string, MatchExcerpt | null>;

/** Messages can be large, so they are fetched in small batches. */
const maxTracesPerRequest = 10;

interface ExcerptRequest {
  readonly traceIds: readonly string[];
  readonly terms: readonly SearchTerm[];
  readonly period: QueryParameters;
  /** Earlier results, which are not fetched again. */
  readonly known: ExcerptsByTrace;
}

/** `onPartial` is called after each batch. */
export async function fetchExcerpts(
  { traceIds, terms, period, known }: ExcerptRequest,
  signal: AbortSignal,
  onPartial: (excerpts: ExcerptsByTrace) => void,
): Promise<ExcerptsByTrace> {
  const excerpts = new Map(known);
  const missingIds = traceIds.filter((id) => !known.has(id));
  for (let offset = 0; offset < missingIds.length; offset += maxTracesPerRequest) {
    const conditions = missingIds.slice(offset, offset + maxTracesPerRequest).map((id) => `trace:${id}`);
    const { turns } = await getJson<TurnsResponse>(
      '/api/v1/turns',
      { q: conditions.join(' or '), ...period, ...logOnly },
      signal,
    );
    for (const { traceId, steps } of turns) excerpts.set(traceId, findExcerpt(steps, terms));
    onPartial(new Map(excerpts));
  }
  return excerpts;
}
