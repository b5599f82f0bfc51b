/** Shows the logs of the selected span, fetched from the server configured in the settings. */
import { useState } from 'preact/hooks';
import { pluralize, formatTime } from '../../format.ts';
import { debounce, useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { toTrustedScriptUrl } from '../../trusted-script.ts';
import { TextValue } from '../values/text-value.tsx';
import { ShowMore } from '../values/show-more.tsx';
import { itemsPerPage } from '../values/auto-expand.ts';
import type { LogResult } from './fetch-logs.ts';
import script from './log-worker.ts?worker&url';
import { nsPerMs } from '../../../src/common/units.ts';

/** `url` is the result of `buildLogLink`. */
export function SpanLogs({ url }: { readonly url: string }) {
  const { value, error } = useRequest(url, async (signal) => {
    await debounce(signal, 300);
    return fetchLogsInWorker(url, signal);
  });
  const [visibleCount, setVisibleCount] = useState(itemsPerPage);
  if (error !== null) return <p class="quiet">Could not load the logs. Reload the page to try again.</p>;
  if (value === null) return <p class="quiet appears">Loading logs…</p>;
  if ('reason' in value) return <p class="quiet">Could not load the logs. {value.reason}</p>;
  const { lines, warning } = value;
  return (
    <section>
      <h3>{lines.length === 0 ? (warning === null ? 'No logs' : 'Logs') : pluralize(lines.length, 'log line')}</h3>
      {warning === null ? null : <p class="warn">Some lines may be missing: {warning}</p>}
      <ul class="attributes">
        {lines.slice(0, visibleCount).map(({ timeNs, text }, index) => (
          <li key={index}>
            {timeNs === null ? null : (
              <time class="quiet">{formatTime(Number(timeNs / nsPerMs), settings.value.zone)}</time>
            )}
            <div class="value">
              <TextValue name="" text={text} pattern={null} />
            </div>
          </li>
        ))}
        <ShowMore visibleCount={visibleCount} totalCount={lines.length} onChange={setVisibleCount} />
      </ul>
    </section>
  );
}

function fetchLogsInWorker(url: string, signal: AbortSignal): Promise<LogResult> {
  // The node derives the worker's content security policy from the `connect` parameter.
  const workerUrl = `${script}${script.includes('?') ? '&' : '?'}connect=${encodeURIComponent(new URL(url).origin)}`;
  const worker = new Worker(toTrustedScriptUrl(workerUrl), { type: 'module' });
  const result = new Promise<LogResult>((resolve, reject) => {
    worker.addEventListener('message', ({ data }: MessageEvent<LogResult>) => resolve(data));
    worker.addEventListener('error', ({ message }) => reject(new Error(message)));
    signal.addEventListener('abort', () => reject(new Error('the request was aborted')));
  });
  worker.postMessage(url);
  return result.finally(() => worker.terminate());
}
