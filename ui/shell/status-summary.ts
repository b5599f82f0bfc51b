/** Summarizes the cluster status for the pill in the top bar. */
import type { ClusterInfo } from '../cluster-status.ts';
import { pluralize } from '../format.ts';

export interface StatusSummary {
  readonly severity: 'good' | 'warn' | 'error' | '';
  readonly text: string;
}

/** `errorCode` is the error code of the last status request, or null if that request succeeded. */
export function summarizeStatus(
  status: ClusterInfo | null,
  errorCode: string | null,
  canSignIn: boolean,
): StatusSummary {
  // Rejected credentials say nothing about the health of the cluster.
  if (errorCode === 'unauthenticated') return { severity: '', text: canSignIn ? 'Not signed in' : 'Token required' };
  if (errorCode === 'forbidden') return { severity: '', text: 'No access' };
  if (errorCode === 'no-answer') return { severity: 'error', text: `${status?.id ?? 'Node'} unreachable` };
  if (errorCode !== null) return { severity: 'error', text: 'Status unavailable' };
  if (status === null) return { severity: '', text: 'Connecting…' };
  const { leader, members, mode, voterSets } = status;
  const voterCount = new Set(voterSets.flat()).size;
  const connectedVoterCount = members.filter(({ connected, voter }) => connected && voter).length;
  const availability = `${connectedVoterCount} of ${pluralize(voterCount, 'node')} up`;
  if (leader === null)
    return { severity: 'warn', text: `No leader · ${availability}${mode === 'ap' ? '' : ' · writes blocked'}` };
  return { severity: connectedVoterCount === voterCount ? 'good' : 'warn', text: `Leader ${leader} · ${availability}` };
}
