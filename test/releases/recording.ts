/**
 * Drives the nodes and commands of a release, and notes the answers that its data must give. The answers follow from
 * what was sent, and the release itself confirms them. No code of this checkout touches the stored data.
 */
import { deepStrictEqual, ok } from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { constants, zstdCompressSync } from 'node:zlib';
import { LocalNode } from '../../src/cli/dev/local-node.ts';
import { allocateNodePorts } from '../../src/cli/dev/local-ports.ts';
import { getInheritedEnvironment } from '../../src/cli/dev/local-process.ts';
import type { NodeEnvironment } from '../support/cluster.ts';
import { sendLogs } from '../support/json-logs.ts';
import { type AttributeValues, deriveTraceId, getJson, toNs } from '../support/json-spans.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../support/protobuf-writer.ts';
import { type ClusterView, eventually } from '../support/quorate-client.ts';
import { addRawSpans, type RawSpans } from '../support/raw-spans.ts';
import { encodeAttribute, spanKindCodes } from '../support/shop-model.ts';
import {
  checkSearches,
  checkTraces,
  digestSpans,
  type ExpectedTrace,
  fetchHeldTraceIds,
  fetchSpans,
  fixtureDirectory,
  type FixtureManifest,
  fixtureStartMs,
  fixtureSuffix,
  manifestName,
  resolveSettings,
  toTenantHeaders,
  type TraceState,
} from './fixture.ts';

export interface SpanOptions {
  readonly service?: string;
  readonly name?: string;
  readonly kind?: number;
  readonly values?: AttributeValues;
}

/**
 * Creates an export of the trace `label`. Its spans have consecutive IDs, which compress well. Unless `values` is
 * given, they have the attribute `user.name=keyword-LABEL`.
 */
export function createTraceExport(label: string, spans: readonly SpanOptions[] = [{}], firstSpanId = 1): Buffer {
  const traceId = Buffer.from(deriveTraceId(label), 'hex');
  const resources = spans.map((span, index) => {
    const { service = 'shop', name = 'work', kind = spanKindCodes.server } = span;
    const { values = { 'user.name': `keyword-${label}` } } = span;
    const startNs = toNs(fixtureStartMs + firstSpanId + index);
    const encodedSpan = messageField(2, [
      bytesField(1, traceId),
      bytesField(2, Buffer.from((firstSpanId + index).toString(16).padStart(16, '0'), 'hex')),
      bytesField(5, name),
      varintField(6, kind),
      fixed64Field(7, startNs),
      fixed64Field(8, startNs + toNs(1)),
      ...Object.entries(values).map(([key, value]) => encodeAttribute(9, key, value)),
    ]);
    return { service, encodedSpan };
  });
  return Buffer.concat(
    Array.from(
      Map.groupBy(resources, ({ service }) => service),
      ([service, group]) =>
        messageField(1, [
          messageField(1, [encodeAttribute(1, 'service.name', service)]),
          messageField(
            2,
            group.map(({ encodedSpan }) => encodedSpan),
          ),
        ]),
    ),
  );
}

interface RecordedTrace {
  readonly label: string;
  readonly traceId: string;
  readonly tenant: string;
  readonly logBodies: string[];
  state: TraceState;
  spans: string[];
}

type RecordedStatus = ClusterView & {
  readonly archive?: { readonly archivedTo: number; readonly archivedToMs: number | null } | null;
};

const maxCommandAttempts = 4;
const polling = { intervalMs: 250, timeoutMs: 300_000 };

export class Recording implements AsyncDisposable {
  readonly directory: string;
  readonly nodes: readonly [LocalNode, ...LocalNode[]];
  readonly searches: Record<string, string[]> = {};
  readonly callsByService: Record<string, number> = {};
  /** The settings that the manifest lists. */
  settings: NodeEnvironment;
  program: string;
  readonly #traces = new Map<string, RecordedTrace>();
  readonly #heldTraceIds: string[] = [];

  private constructor(program: string, settings: NodeEnvironment, directory: string, nodes: Recording['nodes']) {
    this.program = program;
    this.settings = settings;
    this.directory = directory;
    this.nodes = nodes;
  }

  /** Creates the nodes, without starting them. */
  static async prepare(program: string, nodeCount: number, settings: NodeEnvironment): Promise<Recording> {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-recording-'));
    // The log keeps the peer addresses, and a later test may dial them. Nothing else listens on these loopback hosts.
    const endpoints = (await allocateNodePorts(nodeCount)).map(({ grpc, http, peer }, index) => ({
      id: `n${index + 1}`,
      grpc: `127.0.0.1:${grpc}`,
      http: `127.0.0.1:${http}`,
      peer: `127.77.0.${index + 1}:${peer}`,
    }));
    const members = { cluster: endpoints.map(({ id, peer }) => `${id}=${peer}`).join() };
    const [first, ...others] = endpoints.map(
      (node) => new LocalNode({ ...node, members, data: join(directory, node.id), readyTimeoutMs: polling.timeoutMs }),
    );
    ok(first !== undefined);
    return new Recording(program, settings, directory, [first, ...others]);
  }

  /** The URL of n1, which receives all requests. */
  get url(): string {
    return this.nodes[0].http;
  }

  get traces(): ExpectedTrace[] {
    return Array.from(this.#traces.values(), ({ spans, ...trace }) => ({
      ...trace,
      spanCount: spans.length,
      digest: digestSpans(spans),
    }));
  }

  /** Starts or restarts all nodes. `temporarySettings` apply until the next call. */
  async start(temporarySettings: NodeEnvironment = {}): Promise<void> {
    await this.stop();
    for (const node of this.nodes) {
      node.program = this.program;
      node.environment = resolveSettings({ ...this.settings, ...temporarySettings }, this.directory);
    }
    await Promise.all(this.nodes.map((node) => node.start()));
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()));
  }

  /** Runs a command of the release in the fixture's directory, and returns its output. */
  async run(args: readonly string[], environment: Record<string, string> = {}): Promise<string> {
    const { STOPS_WITH_PARENT: _, ...inherited } = getInheritedEnvironment();
    const options = { cwd: this.directory, env: { ...inherited, ...environment }, maxBuffer: Infinity };
    for (let attempt = 1; ; attempt += 1)
      try {
        return (await promisify(execFile)(this.program, args, options)).stdout;
      } catch (error) {
        // A command times out on a busy machine.
        if (attempt === maxCommandAttempts) throw error;
      }
  }

  fetchStatus(): Promise<RecordedStatus> {
    return getJson(`${this.url}/api/v1/cluster`);
  }

  /** Retries until the request succeeds, because the leader may change. */
  async post(path: string, contentType: string, body: string | Buffer, tenant = 'default'): Promise<void> {
    const headers = { 'content-type': contentType, ...toTenantHeaders(tenant) };
    await eventually(
      path,
      async () => {
        const response = await fetch(this.url + path, { method: 'POST', headers, body: Buffer.from(body) });
        const text = await response.text();
        ok([200, 409, 503].includes(response.status), `${path} failed with ${response.status}: ${text}`);
        return response.ok;
      },
      polling,
    );
  }

  #getTrace(label: string, tenant = 'default', traceId = deriveTraceId(label)): RecordedTrace {
    const key = `${tenant} ${traceId}`;
    const trace = this.#traces.get(key) ?? { label, traceId, tenant, state: 'stored', spans: [], logBodies: [] };
    this.#traces.set(key, trace);
    return trace;
  }

  /** Sends an export. Traces whose ID is not derived from one of `labels` get the label `other`. */
  async send(body: Buffer, labels: readonly string[] = [], tenant = 'default'): Promise<void> {
    await this.post('/v1/traces', 'application/x-protobuf', body, tenant);
    for (const label of labels) this.#getTrace(label, tenant);
    const sent: RawSpans = new Map();
    addRawSpans(sent, body);
    for (const [traceId, spans] of sent) this.#getTrace('other', tenant, traceId).spans.push(...spans.values());
  }

  /** Sends one export with a trace of one span for each label. */
  sendTraces(...labels: readonly string[]): Promise<void> {
    return this.send(Buffer.concat(labels.map((label) => createTraceExport(label))), labels);
  }

  async sendLog(label: string, tenant = 'default'): Promise<void> {
    const body = `log-${label}-of-${tenant}`;
    const record = { trace: label, span: 'work', timeNs: toNs(fixtureStartMs), eventName: 'declined', body };
    deepStrictEqual(await sendLogs(this.url, [record], toTenantHeaders(tenant)), {});
    this.#getTrace(label, tenant).logBodies.push(body);
  }

  /** Expects the spans of a trace as the release has stored them, provided that they contain none of `secrets`. */
  async acceptRedaction(label: string, secrets: readonly string[]): Promise<void> {
    const trace = this.#getTrace(label);
    const spans = await fetchSpans(this.url, trace.traceId, trace.tenant);
    deepStrictEqual(spans.length, trace.spans.length);
    for (const span of spans) ok(!secrets.some((secret) => Buffer.from(span, 'hex').includes(secret)));
    trace.spans = spans;
  }

  async hold(label: string): Promise<void> {
    const traceId = deriveTraceId(label);
    await this.post('/api/v1/cluster/holds', 'application/json', JSON.stringify({ traceId, ticket: 'case 12' }));
    this.#heldTraceIds.push(traceId);
  }

  async delete(label: string): Promise<void> {
    const trace = this.#getTrace(label);
    await this.post('/api/v1/deletions', 'application/json', JSON.stringify({ traceId: trace.traceId }));
    trace.state = 'deleted';
  }

  async waitUntilPurged(): Promise<void> {
    const isPurged = async (): Promise<boolean> => {
      const { deletions } = await getJson<{ deletions: { nodes: { state: string }[] }[] }>(
        `${this.url}/api/v1/deletions`,
        {},
        toTenantHeaders('default'),
      );
      return deletions.every(({ nodes }) => nodes.every(({ state }) => state === 'clean'));
    };
    await eventually('the purge', isPurged, polling);
  }

  /** Waits until the archive has everything that was sent since `sinceMs` in one export. */
  async waitUntilArchived(sinceMs: number): Promise<void> {
    const isArchived = async (): Promise<boolean> => ((await this.fetchStatus()).archive?.archivedToMs ?? 0) >= sinceMs;
    await eventually('the archive', isArchived, polling);
  }

  /** Lets retention trim all spans from the log, which takes about a minute. */
  async expireAll(): Promise<void> {
    const stored = [...this.#traces.values()].filter(({ state }) => state === 'stored');
    const { appliedIndex, archive } = await this.fetchStatus();
    const hasArchive = this.settings['QUORATE_ARCHIVE'] !== undefined;
    const lastIndex = hasArchive ? (archive?.archivedTo ?? appliedIndex) : appliedIndex;
    await this.start({ QUORATE_RETENTION: '1s' });
    await eventually('a trim', async () => (await this.fetchStatus()).retention.trimmedTo >= lastIndex, polling);
    for (const trace of stored) trace.state = hasArchive ? 'archived' : 'expired';
  }

  /** Rejects unless n1 gives all expected answers. */
  async confirm(): Promise<void> {
    await checkTraces(this.url, this.traces);
    await checkSearches(this.url, this.searches);
    if (this.#heldTraceIds.length > 0)
      deepStrictEqual(await fetchHeldTraceIds(this.url), this.#heldTraceIds.toSorted());
  }

  /** Stops the nodes, and writes the fixture. */
  async save(name: string): Promise<void> {
    await this.stop();
    const manifest: FixtureManifest = {
      nodeIds: this.nodes.map(({ id }) => id),
      settings: this.settings,
      traces: this.traces,
      heldTraceIds: this.#heldTraceIds.toSorted(),
      searches: this.searches,
      callsByService: this.callsByService,
    };
    writeFileSync(join(this.directory, manifestName), JSON.stringify(manifest, null, 2));
    // `LOG` is the diagnostic log of LevelDB.
    const excluded = ['ballast', 'LOG', 'LOG.old'].map((file) => `--exclude=${file}`);
    const flags = ['-c', '--sort=name', '--owner=0', '--group=0', '--numeric-owner', ...excluded];
    const tar = execFileSync('tar', [...flags, '-C', this.directory, '.'], { maxBuffer: Infinity });
    const params = { [constants.ZSTD_c_compressionLevel]: 15, [constants.ZSTD_c_windowLog]: 24 };
    writeFileSync(join(fixtureDirectory, name + fixtureSuffix), zstdCompressSync(tar, { params }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    rmSync(this.directory, { recursive: true, force: true });
  }
}
