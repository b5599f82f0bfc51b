/** A query that the node did not understand: where the mistake is, what to do, and what was probably meant. */
import { useEffect, useRef } from 'preact/hooks';
import { replaceParameters } from '../../router.ts';
import type { ApiError } from '../../api.ts';
import { suggestQueries } from '../../search-box/query-correction.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { useRequest } from '../../shared/use-request.ts';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';

export function QueryMistake({ query, error }: { readonly query: string; readonly error: ApiError }) {
  const { position, length, suggestion, message } = error;
  const at = position ?? 0;
  const wrong = query.slice(at, at + Math.max(1, length));
  const { value: stored, isLoading } = useRequest(query, () => suggestQueries(query));
  // The node knows the language, but has not looked what is stored: whether there is a service or an attribute of this name.
  const isWord = !/[:=]$/.test(query.slice(0, at));
  const isInvented = isWord && [`service:${wrong}`, `*=${wrong}`].some((guess) => suggestion?.includes(guess));
  const isGuess = suggestion === null || isInvented || suggestion.includes(`${wrong}=`);
  const corrected = isInvented ? (suggestion?.replace(`service:${wrong}`, `*=${wrong}`) ?? null) : suggestion;
  const known = isGuess ? (stored ?? []).filter((one) => one !== query) : [];
  // It can also be a word in a longer text.
  const guesses =
    corrected === null ? [] : [corrected, ...(isInvented ? [corrected.replace(`*=${wrong}`, `text:${wrong}`)] : [])];
  const meant = known.length > 0 ? known : isGuess && isLoading ? [] : guesses;
  const isHasty = useRef(false);
  const take = (): void => {
    const [first] = meant;
    if (first !== undefined) replaceParameters({ q: first });
    else isHasty.current = isLoading;
  };
  useEffect(() => {
    if (isHasty.current) take();
  }, [isLoading]);
  useShortcuts({ open: take });
  return (
    <div class="mistake" role="alert">
      <p class="query">
        {query.slice(0, at)}
        <mark>{wrong || ' '}</mark>
        {query.slice(at + Math.max(1, length))}
      </p>
      <p class="sentence">
        <InlineCodeText text={message} />
      </p>
      {isInvented && !isLoading && known.length === 0 ? (
        <p>In the last hour, no service or operation had this name. Its value in an attribute takes longer to find:</p>
      ) : null}
      {meant.map((one, index) => (
        <p key={one}>
          <button onClick={() => replaceParameters({ q: one })}>
            search for <code>{one}</code> {index === 0 ? <kbd aria-hidden="true">Enter</kbd> : null}
          </button>
        </p>
      ))}
    </div>
  );
}
