/** Instructions for sending traces to this cluster. Also the landing page of an empty cluster. */
import './send.css';
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { isTenantName } from '../../../src/common/tenants.ts';
import { navigate } from '../../router.ts';
import { getAuthToken, getTenant, postJson } from '../../api.ts';
import { CopyButton } from '../../shared/copy-button.tsx';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { Card, PageHeader } from '../../shared/layout.tsx';
import { getNodeUrl } from '../../proxy-path.ts';
import { tenantList } from '../../tenant.ts';

export const SendView = () => <SetupInstructions isFirstRun={false} />;
export const FirstRun = () => <SetupInstructions isFirstRun />;

function SetupInstructions({ isFirstRun }: { readonly isFirstRun: boolean }) {
  const [error, setError] = useState<unknown>(null);
  const hasToken = getAuthToken() !== null;
  // An export goes to a single tenant, so the user must fill one in if the page shows several.
  const tenants = getTenant()?.split('|') ?? tenantList.value?.selected ?? [];
  // The name comes from the URL and ends up in a shell command, so it must be valid.
  const tenant = tenants.length > 1 ? 'TENANT' : isTenantName(getTenant()) ? getTenant() : null;
  const receiver = { url: getNodeUrl(), hasToken, tenant };
  const send = (): void => void sendSampleTrace().then((traceId) => navigate(`/ui/trace/${traceId}`), setError);
  return (
    <div class="page send">
      <PageHeader
        title={isFirstRun ? `No spans yet${hasToken ? ' that you have access to' : ''}` : 'Send traces'}
        actions={
          <button class="primary" title="Sends a trace of this page's load, and opens it" onClick={send}>
            Send a test trace
          </button>
        }
      >
        <p class="sentence">
          Point any OpenTelemetry SDK or Collector at this node.
          {isFirstRun ? ' This page updates when the first trace arrives.' : null}
        </p>
      </PageHeader>
      {error === null ? null : <ErrorMessage error={error} retry={send} />}
      <SetupCard title="From an application" snippet={buildSdkSnippet(receiver)} snippetLabel="environment variables">
        Set these environment variables, and start an application that is instrumented with OpenTelemetry.
        {hasToken ? ' Replace TOKEN with a token that may send spans.' : null}
        {tenants.length > 1 ? ' Replace TENANT with the name of a tenant.' : null}
      </SetupCard>
      <SetupCard
        title="From a Collector"
        snippet={buildCollectorSnippet(receiver)}
        snippetLabel="exporter configuration"
      >
        Add this exporter to the Collector's configuration, and list it in the <code>traces</code> pipeline.
      </SetupCard>
      <p class="quiet">
        OTLP over gRPC uses port 4317, unless the node was started with a different <code>--grpc</code> address.
      </p>
    </div>
  );
}

interface SetupCardProps {
  readonly title: string;
  readonly snippet: string;
  /** Names the snippet, such as `environment variables`. */
  readonly snippetLabel: string;
  readonly children: ComponentChildren;
}

const SetupCard = ({ title, snippet, snippetLabel, children }: SetupCardProps) => (
  <Card title={title}>
    <p>{children}</p>
    <div class="snippet">
      <pre>{snippet}</pre>
      <CopyButton text={snippet} label={snippetLabel} />
    </div>
  </Card>
);

const generateHexId = (sizeBytes: number): string =>
  Array.from(crypto.getRandomValues(new Uint8Array(sizeBytes)), (byte) => byte.toString(16).padStart(2, '0')).join('');

/** Exports a real trace of this page's load time, and returns its ID. */
async function sendSampleTrace(): Promise<string> {
  const traceId = generateHexId(16);
  const rootId = generateHexId(8);
  const [navigation] = performance.getEntriesByType('navigation');
  const pageLoadMs = navigation === undefined ? 1 : Math.max(1, navigation.duration);
  const resourceTimings = performance.getEntriesByType('resource').filter(({ duration }) => duration > 0);
  const createSpan = (name: string, fromMs: number, durationMs: number, isRoot = false): object => ({
    traceId,
    spanId: isRoot ? rootId : generateHexId(8),
    ...(isRoot ? {} : { parentSpanId: rootId }),
    name,
    // SPAN_KIND_INTERNAL or SPAN_KIND_CLIENT.
    kind: isRoot ? 1 : 3,
    startTimeUnixNano: `${Math.round((performance.timeOrigin + fromMs) * 1e3)}000`,
    endTimeUnixNano: `${Math.round((performance.timeOrigin + fromMs + durationMs) * 1e3)}000`,
  });
  const spans = [
    createSpan('page load', 0, pageLoadMs, true),
    ...resourceTimings
      .slice(0, 20)
      .map((timing) => createSpan(`GET ${new URL(timing.name).pathname}`, timing.startTime, timing.duration)),
  ];
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'browser' } }] };
  await postJson('/v1/traces', { resourceSpans: [{ resource, scopeSpans: [{ spans }] }] });
  return traceId;
}

// Configuration snippets for SDKs and the Collector.

interface Receiver {
  /** The node's base URL. */
  readonly url: string;
  /** Whether the node requires a token. */
  readonly hasToken: boolean;
  /** The value of X-Scope-OrgID, or null if the header is not needed. */
  readonly tenant: string | null;
}

function buildSdkSnippet({ url, hasToken, tenant }: Receiver): string {
  const headers = [
    ...(hasToken ? ['authorization=Bearer%20TOKEN'] : []),
    ...(tenant === null ? [] : [`x-scope-orgid=${tenant}`]),
  ];
  return [
    'export OTEL_SERVICE_NAME=my-service',
    `export OTEL_EXPORTER_OTLP_ENDPOINT=${url}`,
    'export OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf',
    ...(headers.length === 0 ? [] : [`export OTEL_EXPORTER_OTLP_HEADERS=${headers.join(',')}`]),
    'export OTEL_METRICS_EXPORTER=none',
  ].join('\n');
}

function buildCollectorSnippet({ url, hasToken, tenant }: Receiver): string {
  const headers = [
    ...(hasToken ? ['authorization: "Bearer ${env:QUORATE_TOKEN}"'] : []),
    ...(tenant === null ? [] : [`X-Scope-OrgID: "${tenant}"`]),
  ];
  return [
    'exporters:',
    '  otlp_http/quorate:    # otlphttp/quorate before version 0.144',
    `    traces_endpoint: ${url}/v1/traces`,
    ...(headers.length === 0 ? [] : [`    headers: { ${headers.join(', ')} }`]),
  ].join('\n');
}
