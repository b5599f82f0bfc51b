/** The page of an ID that no trace has. Many order and request IDs look like trace IDs. */
import { useLayoutEffect } from 'preact/hooks';
import type { ApiError } from '../api.ts';
import { currentLocation, formatUrl, replaceLocation } from '../router.ts';
import { recordTypedQuery } from '../search-box/saved-searches.ts';
import { buildValueQuery, typedId } from '../search-box/value-search.ts';
import { ErrorMessage } from '../shared/error-message.tsx';
import { showToast } from '../shell/clipboard.ts';

export function TraceNotFound({ traceId, error }: { readonly traceId: string; readonly error: ApiError }) {
  const typed = typedId.peek();
  const isTyped = typed?.traceId === traceId;
  const q = buildValueQuery(isTyped ? typed.text : traceId);
  useLayoutEffect(() => {
    if (!isTyped) return;
    typedId.value = null;
    recordTypedQuery(q);
    showToast('No trace with this ID was found. Searching attribute values instead.');
    replaceLocation({ path: '/ui/', parameters: { q, ...currentLocation.peek().parameters } });
  }, []);
  return isTyped ? null : (
    <ErrorMessage error={error}>
      <a class="button" href={formatUrl({ path: '/ui/', parameters: { q } })}>
        Search attribute values
      </a>
    </ErrorMessage>
  );
}
