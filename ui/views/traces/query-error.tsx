/** Shows a query syntax error: its position, the message, and suggested corrections. */
import { useEffect, useRef } from 'preact/hooks';
import { replaceParameters } from '../../router.ts';
import type { ApiError } from '../../api.ts';
import { suggestQueries } from '../../search-box/query-correction.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { useRequest } from '../../shared/use-request.ts';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';
import { ManualLink } from '../../shared/manual-link.tsx';

export function QueryErrorMessage({ query, error }: { readonly query: string; readonly error: ApiError }) {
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
  const corrections = verifiedQueries.length > 0 ? verifiedQueries : isGuess && isLoading ? [] : unverifiedQueries;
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
