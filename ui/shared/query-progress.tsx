/** Shows the progress of a view's long queries, cancels them, and marks an unfinished result. */
import { formatRemainingTime } from '../../src/common/query-stream.ts';
import { type LongQueryState, mergeProgress } from './use-long-query.ts';

type QueryStatus = Pick<LongQueryState<unknown>, 'progress' | 'cancel' | 'retry'> & Partial<LongQueryState<unknown>>;

export function QueryProgress({ queries }: { readonly queries: readonly QueryStatus[] }) {
  const reports = queries.flatMap(({ progress }) => progress ?? []);
  const cancelled = queries.filter(({ isCancelled }) => isCancelled);
  const hasFailedMidway = queries.some(({ isPartial, error }) => isPartial === true && error !== null);
  if (reports.length === 0 && cancelled.length === 0 && !hasFailedMidway) return null;
  const caveats = [
    ...(queries.some(({ isPartial }) => isPartial) ? ['is unfinished'] : []),
    ...(queries.some(({ isStale }) => isStale) ? ['belongs to the previous query'] : []),
  ].join(', and ');
  const progress = reports.length === 0 ? null : mergeProgress(reports);
  const onClick = (): void => {
    if (progress === null) for (const { retry } of cancelled) retry();
    else for (const { cancel } of queries) cancel();
  };
  // The numbers are outside the live region, so that screen readers do not announce them every second. The button is
  // one element in both states, so that it keeps the focus.
  return (
    <div class={`notice toolbar query-progress ${caveats === '' ? 'quiet' : 'warn'}`}>
      <span role="status">
        The query {progress !== null ? 'is running' : cancelled.length > 0 ? 'was cancelled' : 'failed'}.{' '}
        {caveats === '' ? null : <b>The result shown {caveats}.</b>}
      </span>
      {progress === null ? null : (
        <>
          <progress aria-label="Query progress" value={progress.fraction} />
          <span>
            {Math.floor(100 * progress.fraction)}%, {formatRemainingTime(progress)}
          </span>
        </>
      )}
      {progress === null && cancelled.length === 0 ? null : (
        <button onClick={onClick}>{progress === null ? 'Run again' : 'Cancel'}</button>
      )}
    </div>
  );
}
