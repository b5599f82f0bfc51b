/** Shows an error and the ways to recover from it. Retries automatically when the node recovers. */
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { replaceParameters, currentLocation } from '../router.ts';
import { ApiError, getErrorMessage } from '../api.ts';
import { capitalize } from '../format.ts';
import { type ClusterInfo, clusterStatus } from '../cluster-status.ts';
import { getSignInLink } from '../session.ts';
import { getPeerLinks, PeerLinks } from './peer-links.tsx';
import { InlineCodeText } from './inline-code-text.tsx';

/** Errors that a retry cannot fix. */
const permanentErrorCodes = ['bad-request', 'not-found', 'conflict', 'forbidden'];
/** Error codes that mean the cluster has no quorum, or this node is cut off from the quorum. */
const noQuorumCodes = ['unavailable', 'not-ready'];

interface ErrorMessageProps {
  readonly error: unknown;
  readonly retry?: () => void;
  /** Further ways to recover. */
  readonly children?: ComponentChildren;
}

export function ErrorMessage({ error, retry, children }: ErrorMessageProps) {
  const code = error instanceof ApiError ? error.code : '';
  useRetryOnRecovery(code, retry);
  // The shell prompts for credentials (shell/auth-banner.tsx).
  if (code === 'unauthenticated')
    return <p class="quiet">{getSignInLink() === null ? 'Enter a token' : 'Sign in'} above to view this page.</p>;
  const allowsStaleReads = currentLocation.value.parameters['consistency'] === 'stale';
  // Loss of quorum is a cluster state rather than a failure, so it is shown as a warning.
  const severity = noQuorumCodes.includes(code) ? 'warn' : 'error';
  const peerLinks =
    code === 'no-answer' && clusterStatus.value !== null
      ? getPeerLinks(clusterStatus.value, currentLocation.value)
      : [];
  return (
    <p class={`notice ${severity}`} role="alert">
      <InlineCodeText text={capitalize(getErrorMessage(error))} />{' '}
      {peerLinks.length === 0 ? null : (
        <>
          You can also continue on <PeerLinks links={peerLinks} />.{' '}
        </>
      )}
      {retry === undefined || permanentErrorCodes.includes(code) ? null : <button onClick={retry}>Retry</button>}{' '}
      {noQuorumCodes.includes(code) && !allowsStaleReads ? (
        <button onClick={() => replaceParameters({ consistency: 'stale' })}>Show local data</button>
      ) : null}
      {error instanceof ApiError && error.needsArchive ? (
        <button onClick={() => replaceParameters({ archive: 'false' })}>Skip the archive</button>
      ) : null}
      {children}
    </p>
  );
}

/** Calls `retry` when a new cluster status shows that the failed request can succeed. */
function useRetryOnRecovery(code: string, retry: (() => void) | undefined): void {
  const statusAtMount = useRef(clusterStatus.peek());
  const status = clusterStatus.value;
  useEffect(() => {
    if (status !== null && status !== statusAtMount.current && hasRecovered(code, status)) retry?.();
  }, [status]);
}

/** Whether a cluster status that was received after an error shows that the error's cause has been resolved. */
export const hasRecovered = (code: string, { ready, leader }: Pick<ClusterInfo, 'ready' | 'leader'>): boolean =>
  code === 'no-answer' || (noQuorumCodes.includes(code) && ready && leader !== null);
