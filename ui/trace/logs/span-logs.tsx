/** The logs of the selected span, from where the settings say. */
import { useState } from 'preact/hooks';
import { pluralize, formatTime } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { toTrustedScriptUrl } from '../../trusted-script.ts';
import { Text } from '../values/long-text.tsx';
import { More } from '../values/more.tsx';
import { partsMost } from '../values/unfolded.ts';
import type { LogAnswer } from './read-logs.ts';
import script from './log-worker.ts?worker&url';
import { nsPerMs } from '../../../src/common/units.ts';

/** People who go through the spans quickly do not read each. */
const waitMs = 300;

export interface SpanLogsProps {
  /** Of a page or an answer with these logs: see log-link.ts. */
  readonly address: string;
}

export function SpanLogs({ address }: SpanLogsProps) {
  const { value, error } = useRequest(address, async (stop) => {
    await new Promise((resolve) => setTimeout(resolve, waitMs));
    stop.throwIfAborted();
    return askWorker(address, stop);
  });
  const [shown, setShown] = useState(partsMost);
  if (error !== null) return <p class="quiet">The logs could not be read: reload the page.</p>;
  if (value === null) return <p class="quiet appears">Reading the logs</p>;
  if ('reason' in value) return <p class="quiet">No logs here: {value.reason}</p>;
  const { lines } = value;
  return (
    <section>
      <h3>{lines.length === 0 ? 'No logs' : pluralize(lines.length, 'line of logs', 'lines of logs')}</h3>
      <ul class="attributes">
        {lines.slice(0, shown).map(({ atNs, text }, line) => (
          <li key={line}>
            {atNs === null ? null : (
              <time class="quiet">{formatTime(Number(atNs / nsPerMs), settings.value.zone)}</time>
            )}
            <div class="value">
              <Text name="" text={text} pattern={null} />
            </div>
          </li>
        ))}
        <More shown={shown} all={lines.length} show={setShown} />
      </ul>
    </section>
  );
}

function askWorker(address: string, stop: AbortSignal): Promise<LogAnswer> {
  const server = encodeURIComponent(new URL(address).origin);
  const worker = new Worker(toTrustedScriptUrl(`${script}${script.includes('?') ? '&' : '?'}connect=${server}`), {
    type: 'module',
  });
  const answer = new Promise<LogAnswer>((resolve, reject) => {
    worker.addEventListener('message', ({ data }: MessageEvent<LogAnswer>) => resolve(data));
    worker.addEventListener('error', ({ message }) => reject(new Error(message)));
    stop.addEventListener('abort', () => reject(new Error('nobody waits for it')));
  });
  worker.postMessage(address);
  return answer.finally(() => worker.terminate());
}
