/** Keeps the later requests of a query from reading a member that is behind the query's snapshot of its cell. */
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { createNodeBehindError } from '../../service/views/pinned-logs.ts';
import type { CellResponse } from './fan-out.ts';

const maxLagAttempts = 10;
const lagRetryMs = 100;

export const getAppliedIndex = ({ headers }: CellResponse): LogIndex =>
  asIndex(Number(headers['quorate-applied-index']));

/** A stale read can reach a lagging node, which would omit candidates. Rejects with `not-ready` if the lag persists. */
export async function retryWhileBehind(
  fetchResponse: () => Promise<CellResponse | null>,
  minIndex: number,
  clock: Clock,
): Promise<CellResponse | null> {
  for (let attempt = 1; ; attempt += 1) {
    const response = await fetchResponse();
    if (response === null || minIndex === 0 || getAppliedIndex(response) >= minIndex) return response;
    if (attempt === maxLagAttempts) throw createNodeBehindError();
    await new Sleeper(clock).sleep(lagRetryMs);
  }
}
