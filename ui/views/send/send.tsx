/** How applications send their traces here. A cluster without traces shows it first. */
import './send.css';
import { useState } from 'preact/hooks';
import { navigate } from '../../router.ts';
import { request, getAuthToken } from '../../api.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { getNodeUrl } from '../../proxy-path.ts';
import { copyToClipboard } from '../../shell/clipboard.ts';

export const SendView = () => <HowToSend isFirst={false} />;
export const FirstRun = () => <HowToSend isFirst />;

function HowToSend({ isFirst }: { readonly isFirst: boolean }) {
  const [error, setError] = useState<unknown>(null);
  const hasToken = getAuthToken() !== null;
  const of = { url: getNodeUrl(), hasToken };
  const send = (): void => void sendTrace().then((id) => navigate(`/ui/trace/${id}`), setError);
  return (
    <div class="page send">
      <h1>{isFirst ? `No spans yet${hasToken ? ' that your token may see' : ''}` : 'Send traces'}</h1>
      <p>
        Start any application that has an OpenTelemetry SDK with these settings.
        {isFirst ? ' Its first trace appears here by itself.' : null}
      </p>
      <Lines text={sdkLines(of)} what="the settings" />
      <p>An OpenTelemetry Collector needs this exporter, and its name in the pipeline of the traces:</p>
      <Lines text={collectorLines(of)} what="the exporter" />
      <p class="quiet">
        gRPC is at port 4317, unless the node was started with another <code>--grpc</code>.
      </p>
      <p>
        <button onClick={send}>send a trace from this page, and open it</button>
      </p>
      {error === null ? null : <ErrorMessage error={error} retry={send} />}
    </div>
  );
}

const Lines = ({ text, what }: { readonly text: string; readonly what: string }) => (
  <div class="lines">
    <pre>{text}</pre>
    <button aria-label={`Copy ${what}`} onClick={() => void copyToClipboard(text, what)}>
      copy
    </button>
  </div>
);

const randomId = (bytes: number): string =>
  Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) => byte.toString(16).padStart(2, '0')).join('');

/** Exports one real trace: how long this page took to load. Returns its id. */
async function sendTrace(): Promise<string> {
  const traceId = randomId(16);
  const rootId = randomId(8);
  const [navigation] = performance.getEntriesByType('navigation');
  const loadedMs = navigation === undefined ? 1 : Math.max(1, navigation.duration);
  const files = performance.getEntriesByType('resource').filter(({ duration }) => duration > 0);
  const span = (name: string, fromMs: number, tookMs: number, isRoot = false): object => ({
    traceId,
    spanId: isRoot ? rootId : randomId(8),
    ...(isRoot ? {} : { parentSpanId: rootId }),
    name,
    kind: isRoot ? 1 : 3,
    startTimeUnixNano: `${Math.round((performance.timeOrigin + fromMs) * 1e3)}000`,
    endTimeUnixNano: `${Math.round((performance.timeOrigin + fromMs + tookMs) * 1e3)}000`,
  });
  const spans = [
    span('load the page', 0, loadedMs, true),
    ...files.slice(0, 20).map((file) => span(`GET ${new URL(file.name).pathname}`, file.startTime, file.duration)),
  ];
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'browser' } }] };
  const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans }] }] });
  await request('/v1/traces', { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  return traceId;
}

// Settings to copy, for whatever sends traces.

interface Receiver {
  /** Where clients reach the node. */
  readonly url: string;
  /** It takes spans only with a token. */
  readonly hasToken: boolean;
}

const sdkLines = ({ url, hasToken }: Receiver): string =>
  [
    'export OTEL_SERVICE_NAME=my-service',
    `export OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=${url}/v1/traces`,
    'export OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/protobuf',
    ...(hasToken ? ['export OTEL_EXPORTER_OTLP_HEADERS=authorization=Bearer%20TOKEN'] : []),
    'export OTEL_METRICS_EXPORTER=none OTEL_LOGS_EXPORTER=none',
  ].join('\n');

const collectorLines = ({ url, hasToken }: Receiver): string =>
  [
    'exporters:',
    '  otlp_http/quorate:    # otlphttp/quorate before version 0.144',
    `    traces_endpoint: ${url}/v1/traces`,
    ...(hasToken ? ['    headers: { authorization: "Bearer ${env:QUORATE_TOKEN}" }'] : []),
  ].join('\n');
