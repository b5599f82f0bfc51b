/** An error in one sentence, and what to do. Once the node can answer again, the page asks again by itself. */
import { useEffect, useRef } from 'preact/hooks';
import { replaceParameters, currentLocation } from '../router.ts';
import { ApiError } from '../api.ts';
import { type Cluster, cluster } from '../cluster-status.ts';
import { signInLink } from '../session.ts';
import { pagesElsewhere, PagesElsewhere } from './elsewhere.tsx';
import { Words } from './words.tsx';

/** Trying again does not help against these. */
const lasting = ['bad-request', 'not-found', 'conflict', 'forbidden'];
/** There is no majority, or this node is not part of it. */
const withoutMajority = ['unavailable', 'not-ready'];

export function Failure({ error, retry }: { readonly error: unknown; readonly retry?: () => void }) {
  const sentence = error instanceof Error ? error.message : String(error);
  const code = error instanceof ApiError ? error.code : '';
  useReturn(code, retry);
  // The shell asks for one (shell/token-line.tsx).
  if (code === 'unauthenticated')
    return <p class="quiet">{signInLink() === null ? 'Enter a token' : 'Sign in'} above to see this.</p>;
  const isStale = currentLocation.value.parameters['consistency'] === 'stale';
  // That there is no majority is a state of the cluster, and no mistake.
  const mood = withoutMajority.includes(code) ? 'warn' : 'error';
  const pages =
    code === 'no-answer' && cluster.value !== null ? pagesElsewhere(cluster.value, currentLocation.value) : [];
  return (
    <p class={mood} role="alert">
      <Words text={sentence.charAt(0).toUpperCase() + sentence.slice(1)} />{' '}
      {pages.length === 0 ? null : (
        <>
          Or go on through <PagesElsewhere pages={pages} />.{' '}
        </>
      )}
      {retry === undefined || lasting.includes(code) ? null : <button onClick={retry}>try again</button>}{' '}
      {withoutMajority.includes(code) && !isStale ? (
        <button onClick={() => replaceParameters({ consistency: 'stale' })}>show what this node has</button>
      ) : null}
    </p>
  );
}

/** Calls `retry` when the node answers for the cluster again, and what has failed can succeed. */
function useReturn(code: string, retry: (() => void) | undefined): void {
  const before = useRef(cluster.peek());
  const now = cluster.value;
  useEffect(() => {
    if (now !== null && now !== before.current && isOver(code, now)) retry?.();
  }, [now]);
}

/** `now`: an answer that came after the error. */
export const isOver = (code: string, { ready, leader }: Pick<Cluster, 'ready' | 'leader'>): boolean =>
  code === 'no-answer' || (withoutMajority.includes(code) && ready && leader !== null);
