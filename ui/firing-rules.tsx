/**
 * Polls the number of firing alert rules, for the badge in the top bar. The poll runs on every page, so it reports no errors:
 * a failure only removes the badge, and the Alerts view explains it.
 */
import './firing-rules.css';
import { computed, signal } from '@preact/signals';
import type { AlertSummary } from '../src/common/alert-history-types.ts';
import { ApiError, sendRequest } from './api.ts';
import { clusterError } from './cluster-status.ts';
import { pluralize } from './format.ts';
import { alertsBadge } from './shell/alerts-badge.ts';
import { tenantList } from './tenant.ts';
import { fetchFromCells } from './views/alerts/fetch-cells.ts';

/** The sum over all cells that responded. */
export const firingRuleCount = signal(0);

const pollIntervalMs = 15_000;
/** A cell that does not respond must not delay the count of the others until the next poll. */
const timeoutMs = 6_000;
const permanentErrorCodes = ['forbidden', 'unauthenticated'];

/** False if the node is unreachable or would reject the request, which the browser would log as an error. */
const canPoll = (): boolean =>
  tenantList.value !== null && !['no-answer', 'unauthenticated'].includes(clusterError.value?.code ?? '');

let isStopped = false;
/** Identifies the latest poll, so that a late response to an earlier one is dropped. */
let pollCount = 0;

async function pollFiringRules(): Promise<void> {
  if (isStopped || document.hidden) return;
  pollCount += 1;
  const poll = pollCount;
  const count = canPoll() ? await fetchFiringCount() : 0;
  if (poll !== pollCount) return;
  isStopped = count === null;
  firingRuleCount.value = count ?? 0;
}

/** Resolves with null if further requests with the same credentials are pointless. */
async function fetchFiringCount(): Promise<number | null> {
  try {
    const { responses } = await fetchFromCells('/api/v1/alerts/summary', {}, async (path) => {
      const response = await sendRequest(path, { signal: AbortSignal.timeout(timeoutMs), isSilent: true });
      return { headers: response.headers, body: (await response.json()) as AlertSummary };
    });
    if (responses.every(({ body }) => body.firing === null)) return null;
    return responses.reduce((sum, { body }) => sum + (body.firing ?? 0), 0);
  } catch (error) {
    return error instanceof ApiError && permanentErrorCodes.includes(error.code) ? null : 0;
  }
}

function FiringBadge() {
  const count = firingRuleCount.value;
  if (count === 0) return null;
  const label = `${pluralize(count, 'rule')} firing`;
  return (
    <span class="badge firing-count" role="img" aria-label={label} title={label}>
      {count}
    </span>
  );
}

export function startFiringRulePolling(): void {
  alertsBadge.value = <FiringBadge />;
  // Restart when the node accepts requests again.
  computed(canPoll).subscribe(() => {
    isStopped = false;
    void pollFiringRules();
  });
  setInterval(() => void pollFiringRules(), pollIntervalMs);
  document.addEventListener('visibilitychange', () => void pollFiringRules());
}
