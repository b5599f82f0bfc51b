/** Shows a query syntax error: its position, the message, and suggested corrections. Plain text is searched for instead. */
import { useEffect, useRef } from 'preact/hooks';
import { type ParameterChanges, replaceParameters } from '../../router.ts';
import type { ApiError } from '../../api.ts';
import { isPlainText, resolvePlainText, suggestQueries } from '../../search-box/query-correction.ts';
import { recordTypedQuery } from '../../search-box/saved-searches.ts';
import { buildValueQuery, parseValueQuery } from '../../search-box/value-search.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { useRequest } from '../../shared/use-request.ts';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';
import { ManualLink } from '../../shared/manual-link.tsx';

interface QueryErrorProps {
  readonly query: string;
  readonly error: ApiError;
  /** Removes the filters that would hide the result of a search for an ID. */
  readonly valueSearchChanges?: ParameterChanges;
}

export const QueryErrorMessage = (props: QueryErrorProps) =>
  isPlainText(props.query) ? <PlainTextSearch {...props} /> : <SyntaxErrorCard {...props} />;

function PlainTextSearch({ query, valueSearchChanges }: QueryErrorProps) {
  const { value: q } = useRequest(query, () => resolvePlainText(query));
  useEffect(() => {
    if (q === null) return;
    recordTypedQuery(q);
    replaceParameters({ q, ...(parseValueQuery(q) !== null && valueSearchChanges) });
  }, [q]);
  return <p class="quiet appears">Searching…</p>;
}

function SyntaxErrorCard({ query, error }: QueryErrorProps) {
  const { position, length, suggestion, message } = error;
  const offset = position ?? 0;
  const invalidText = query.slice(offset, offset + Math.max(1, length));
  const { value: storedSuggestions, isLoading } = useRequest(query, () => suggestQueries(query));
  // The node's suggestion is purely syntactic: it has not checked whether such a service or attribute exists.
  const isBareWord = !/[:=]$/.test(query.slice(0, offset));
  const isTextFallback =
    isBareWord && [`text:${invalidText}`, `*=${invalidText}`].some((guess) => suggestion?.includes(guess));
  const isGuess = suggestion === null || isTextFallback || suggestion.includes(`${invalidText}=`);
  const correctedQuery = isTextFallback
    ? (suggestion?.replace(`text:${invalidText}`, `*=${invalidText}`) ?? null)
    : suggestion;
  const verifiedQueries = isGuess ? (storedSuggestions ?? []).filter((candidate) => candidate !== query) : [];
  // Also offer a full-text search, because the word could be part of a longer value.
  const unverifiedQueries =
    correctedQuery === null
      ? []
      : [
          correctedQuery,
          ...(isTextFallback ? [correctedQuery.replace(`*=${invalidText}`, `text:${invalidText}`)] : []),
        ];
  // An ID can contain an operator, as `order:17` does.
  const valueQueries = isGuess && /^\S+$/.test(query) ? [buildValueQuery(query)] : [];
  const corrections =
    isGuess && isLoading && verifiedQueries.length === 0
      ? []
      : [...new Set([...(verifiedQueries.length > 0 ? verifiedQueries : unverifiedQueries), ...valueQueries])];
  /** Whether the user pressed Enter before the corrections had loaded. */
  const isEnterPending = useRef(false);
  const acceptFirstCorrection = (): void => {
    const [firstCorrection] = corrections;
    if (firstCorrection !== undefined) replaceParameters({ q: firstCorrection });
    else isEnterPending.current = isLoading;
  };
  useEffect(() => {
    if (isEnterPending.current) acceptFirstCorrection();
  }, [isLoading]);
  useShortcuts({ open: acceptFirstCorrection });
  return (
    <div class="card query-error" role="alert">
      <h1>Invalid query</h1>
      <p class="query">
        {query.slice(0, offset)}
        <mark>{invalidText || ' '}</mark>
        {query.slice(offset + Math.max(1, length))}
      </p>
      <p class="sentence">
        <InlineCodeText text={message} />
      </p>
      {isTextFallback && !isLoading && verifiedQueries.length === 0 ? (
        <p>
          No service or operation had this name in the last hour. You can search attribute values instead, which is
          slower:
        </p>
      ) : null}
      {corrections.map((candidate, index) => (
        <p key={candidate}>
          <button onClick={() => replaceParameters({ q: candidate })}>
            Search for <code>{candidate}</code> {index === 0 ? <kbd aria-hidden="true">Enter</kbd> : null}
          </button>
        </p>
      ))}
      <p>
        <ManualLink page="search">Guide to the query language</ManualLink>
      </p>
    </div>
  );
}
