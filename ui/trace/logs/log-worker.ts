/**
 * Web worker that fetches the logs of a span. The page's content security policy allows requests only to its node,
 * while this worker's policy allows them only to the log server (src/api/ui/security-policy.ts).
 */
import { type LogResult, fetchLogs } from './fetch-logs.ts';

interface WorkerScope {
  readonly location: Location;
  addEventListener(type: 'message', listener: (event: MessageEvent<string>) => void): void;
  postMessage(result: LogResult): void;
}
const scope = globalThis as unknown as WorkerScope;

scope.addEventListener('message', ({ data: url }) => {
  void fetchLogs(url, scope.location.origin).then((result) => scope.postMessage(result));
});
