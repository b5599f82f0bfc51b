/**
 * Web worker that fetches the logs of a span. The page's content security policy allows requests only to its node,
 * while this worker's policy allows them only to the log server (src/api/ui/security-policy.ts).
 */
import { type LogResult, fetchLogs } from './fetch-logs.ts';

interface WorkerGlobal {
  readonly location: Location;
  addEventListener(type: 'message', listener: (event: MessageEvent<string>) => void): void;
  postMessage(result: LogResult): void;
}
const workerGlobal = globalThis as unknown as WorkerGlobal;

workerGlobal.addEventListener('message', ({ data: url }) => {
  void fetchLogs(url, workerGlobal.location.origin).then((result) => workerGlobal.postMessage(result));
});
