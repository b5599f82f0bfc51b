/** Sends random spans, log records and copies of both to a cluster, and records them in the oracle. */
import { limits } from '../../../src/common/limits.ts';
import { minuteMs, nsPerMinute, nsPerMs } from '../../../src/common/units.ts';
import type { ExportSource } from '../../../src/service/ingest.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { type PlainValue, toKeyValues } from '../../support/json-logs.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { encodeJsonExport, encodeNaiveSpans, type EngineCluster } from './engine-cluster.ts';
import { getStartNs, NaiveStore } from './naive-store.ts';

export const nowNs = BigInt(epochMs) * nsPerMs;
/** Spans start within this many minutes before `nowNs`. */
export const workloadMinutes = 12;
export const tenantNames = ['default', 'prod', 'staging'];
export const writerNames = ['', 'agent', 'agent-2'];
/** The last name is too long for the labels of the index. */
export const serviceNames = ['cart', 'payment', 'search', 's'.repeat(129)];
/** The last two are equal once the index has truncated them. */
const spanNames = ['GET /cart', 'charge', 'query', '', `${'long/'.repeat(30)}a`, `${'long/'.repeat(30)}b`];

const attributeValues: Readonly<Record<string, readonly PlainValue[]>> = {
  user: ['ada', 'grace', 'deadbeef', '', '7', 7, true, '漢字', ['ada', 'linus'], ['ada', 'ada']],
  amount: [0, 1, -3, 0.25, -0.5, 19, 91, 2 ** 40, 'free'],
  'server.address': ['db.svc', 'cache', '10.0.0.1'],
  'exception.type': ['Timeout', 'Declined'],
};
/** Values as varied as in a fleet's traffic. Packs store the first two kinds as binary. */
const variedValues: Readonly<Record<string, (random: SeededRandom) => PlainValue>> = {
  'request.id': (random) => random.bytes(6).toString('hex'),
  'session.id': (random) =>
    random
      .bytes(16)
      .toString('hex')
      .replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'),
  'url.path': (random) => `/v1/${random.pick(['carts', 'coupons', 'café'])}/${random.below(1e6)}/items`,
  'db.query.text': (random) => `SELECT id FROM t${random.below(9)} WHERE "id" = $1${random.pick(['', ' FOR UPDATE'])}`,
  'body.size': (random) => random.below(200_000),
};
export const attributeKeys = [...Object.keys(attributeValues), ...Object.keys(variedValues), 'zone'];

interface SentExport {
  readonly spans: readonly NaiveSpan[];
  readonly tenant: string;
  readonly writer: string;
}

const toSource = ({ tenant, writer }: Omit<SentExport, 'spans'>): ExportSource => ({
  tenant,
  writer: writer === '' ? undefined : writer,
});

export class RandomWorkload {
  readonly oracle = new NaiveStore();
  readonly #cluster: EngineCluster;
  readonly #random: SeededRandom;
  readonly #traceIds: readonly string[];
  readonly #resources: readonly NaiveSpan['resource'][];
  readonly #scopes: readonly NaiveSpan['scope'][];
  readonly #exports: SentExport[] = [];
  readonly #spanIdsByTrace = new Map<string, string[]>();
  /** The share of the steps that resend spans. Without any, the rollups are exact too. */
  readonly #resendPercent: number;

  constructor(cluster: EngineCluster, random: SeededRandom, resendPercent: number) {
    this.#cluster = cluster;
    this.#random = random;
    this.#resendPercent = resendPercent;
    // All tenants draw from the same trace IDs.
    this.#traceIds = Array.from({ length: 60 }, () => random.bytes(16).toString('hex'));
    this.#resources = serviceNames.flatMap((name) => [
      { attributes: toKeyValues({ 'service.name': name }) },
      { attributes: toKeyValues({ 'service.name': name, 'service.version': `1.${random.below(2)}`, zone: 'eu' }) },
    ]);
    this.#scopes = [{}, { name: 'http', version: '2' }, { name: 'db', attributes: toKeyValues({ user: 'pool' }) }];
  }

  /** Each step sends up to three concurrent requests to one of the nodes, which may batch them into one block. */
  async send(stepCount: number, nodes: readonly ClusterNode[]): Promise<void> {
    const random = this.#random;
    for (let step = 0; step < stepCount; step += 1) {
      // Index windows are closed only on a tick.
      await this.#cluster.runFor(random.pick([0, 0, limits.tickMs]));
      const node = random.pick(nodes);
      if (this.#exports.length > 0 && random.below(5) === 0) await this.#sendLookalikes(node, nodes);
      const writes = Array.from({ length: random.pick([1, 1, 2, 3]) }, () => {
        if (this.#exports.length === 0) return this.#write(node, this.#createExport(20));
        if (random.below(100) < this.#resendPercent) return this.#write(node, this.#createResend());
        if (random.below(5) === 0) return this.#writeRecords(node);
        return this.#write(node, this.#createExport());
      });
      await this.#cluster.scheduler.complete(Promise.all(writes));
    }
  }

  /**
   * The version that counts is the first in the log. In mode ap, that is the one which was sent first only if no other
   * node has unreplicated spans.
   */
  async #sendLookalikes(node: ClusterNode, nodes: readonly ClusterNode[]): Promise<void> {
    const isOrdered = (): boolean =>
      nodes.length === 1 || nodes.every(({ runningStore }) => runningStore.cluster.unreplicated.blocks === 0);
    await this.#cluster.runUntil(isOrdered);
    await this.#cluster.scheduler.complete(this.#write(node, this.#createLookalikes()));
    await this.#cluster.runUntil(isOrdered);
  }

  /** Sends an export that becomes a block with several frames and a summary. */
  async sendLarge(node: ClusterNode): Promise<void> {
    await this.#cluster.scheduler.complete(this.#write(node, this.#createExport(120, 'padding '.repeat(100))));
  }

  /** Deletes some traces of one tenant, and resolves with the number of the deletion. */
  deleteTraces(node: ClusterNode): Promise<number> {
    const { spans, tenant } = this.#random.pick(this.#exports);
    const traceIds = [spans[0]?.traceId ?? '', ...Array.from({ length: 6 }, () => this.#random.pick(this.#traceIds))];
    for (const traceId of traceIds) this.oracle.deleteTrace(traceId, tenant);
    return this.#cluster.deleteTraces(node, traceIds, tenant);
  }

  #write({ runningStore }: ClusterNode, sent: SentExport): Promise<unknown> {
    this.#exports.push(sent);
    for (const span of sent.spans) this.oracle.addSpan(span, sent.tenant, sent.writer);
    return runningStore.write(encodeNaiveSpans(sent.spans), toSource(sent));
  }

  #createExport(spanCount = this.#random.pick([1, 3, 10, 25]), padding?: string): SentExport {
    const random = this.#random;
    // Many exports lie within one minute, so that some segments do too.
    const [firstMinute, minutes] = random.below(2) === 0 ? [0, workloadMinutes] : [random.below(workloadMinutes), 1];
    const fromNs = nowNs - BigInt(workloadMinutes - firstMinute) * nsPerMinute;
    let owners = { resource: {}, scope: {} };
    const spans = Array.from({ length: spanCount }, (_, position) => {
      if (position === 0 || random.below(6) === 0)
        owners = { resource: random.pick(this.#resources), scope: random.pickSkewed(this.#scopes) };
      return { ...this.#createSpan(fromNs, minutes, padding), ...owners };
    });
    return { spans, tenant: random.pickSkewed(tenantNames), writer: random.pick(writerNames) };
  }

  #createSpan(fromNs: bigint, minutes: number, padding: string | undefined): Omit<NaiveSpan, 'resource' | 'scope'> {
    const random = this.#random;
    // Many spans start on the boundary of a step, or next to it.
    const unitMs = random.pick([1, 1, 1_000, 15_000, minuteMs]);
    const offsetMs = unitMs * random.below((minutes * minuteMs) / unitMs);
    const startNs = fromNs + BigInt(offsetMs) * nsPerMs + BigInt(random.pick([0, 0, 1, -1, random.below(1e6)]));
    const durationNs = random.pick([0, -5, 1, 1_024, 1e6, 2 ** 33, random.below(1e9), random.below(1e7)]);
    const sometimes = <Item>(oneIn: number, create: () => Item): Item[] =>
      random.below(oneIn) === 0 ? [create()] : [];
    const createId = (bytes: number): string => random.bytes(bytes).toString('hex');
    const traceId = random.pick(this.#traceIds);
    const spanId = createId(8);
    // The parent may be in another tenant, or missing.
    const earlierIds = this.#spanIdsByTrace.getOrInsert(traceId, []);
    const parentSpanId = random.below(3) === 0 ? '' : random.pick([createId(8), ...earlierIds]);
    earlierIds.push(spanId);
    return {
      traceId,
      spanId,
      parentSpanId,
      name: random.pickSkewed(spanNames),
      kind: random.below(6),
      startTimeUnixNano: String(startNs),
      endTimeUnixNano: String(startNs + BigInt(durationNs)),
      attributes: [
        ...this.#createAttributes(2),
        ...Object.entries(variedValues).flatMap(([key, create]) =>
          sometimes(4, () => toKeyValues({ [key]: create(random) })).flat(),
        ),
        ...(padding === undefined ? [] : toKeyValues({ padding })),
      ],
      events: sometimes(5, () => ({ name: 'retry', attributes: this.#createAttributes(3) })),
      links: sometimes(10, () => ({
        traceId: createId(16),
        spanId: createId(8),
        attributes: this.#createAttributes(3),
      })),
      status: random.pick([{}, {}, { code: 1 }, { code: 2, message: 'deadline exceeded' }]),
    };
  }

  /** Includes each key with a probability of `1 / oneIn`. */
  #createAttributes(oneIn: number): object[] {
    const entries = Object.entries(attributeValues).filter(() => this.#random.below(oneIn) === 0);
    return toKeyValues(Object.fromEntries(entries.map(([key, values]) => [key, this.#random.pick(values)])));
  }

  /** Repeats an export exactly, or batches some of its spans with others, which may be new or copies too. */
  #createResend(): SentExport {
    const random = this.#random;
    const original = random.pick(this.#exports);
    const writer = random.below(4) === 0 ? random.pick(writerNames) : original.writer;
    if (random.below(3) === 0) return { ...original, writer };
    const other = random.pick(this.#exports.filter(({ tenant }) => tenant === original.tenant));
    const copies = [...original.spans, ...other.spans]
      .filter((_, position) => position === 0 || random.below(3) === 0)
      .map((span) => (random.below(4) === 0 ? { ...span, attributes: span.attributes?.toReversed() ?? [] } : span));
    return { ...original, writer, spans: [...this.#createExport(random.below(3)).spans, ...copies.toReversed()] };
  }

  /** Returns spans that have the IDs of earlier ones, but belong to another tenant or are other versions. */
  #createLookalikes(): SentExport {
    const random = this.#random;
    const original = random.pick(this.#exports);
    // A block does not keep the order of two versions within one export.
    const spans = [...new Map(original.spans.slice(0, 5).map((span) => [span.spanId, span])).values()];
    const tenant = random.pick(tenantNames);
    const isNewTenant = (): boolean =>
      this.oracle.sentSpans.every((sent) => sent.tenant !== tenant || !spans.includes(sent.span));
    if (isNewTenant()) return { ...original, spans, tenant };
    const change = (span: NaiveSpan): NaiveSpan => {
      const text = random.bytes(4).toString('hex');
      const startNs = getStartNs(span);
      return random.pick([
        { ...span, name: text },
        { ...span, scope: { name: text } },
        { ...span, name: text, endTimeUnixNano: '0' },
        { ...span, name: text, endTimeUnixNano: String(startNs + 7n) },
        { ...span, name: text, startTimeUnixNano: String(startNs - (startNs % 1_000n)) },
      ]);
    };
    return { ...original, spans: spans.map(change) };
  }

  /** Sends log records for spans that were sent earlier, some of them twice. */
  async #writeRecords({ runningStore }: ClusterNode): Promise<unknown> {
    const random = this.#random;
    const { tenant, writer } = random.pick(this.#exports);
    const candidates = this.oracle.sentSpans.filter((stored) => stored.tenant === tenant);
    const repeatCounts = new Map<string, number>();
    const resourceLogs = Array.from({ length: random.between(1, 12) }, () => {
      const stored = random.pick(candidates);
      const { traceId, spanId, resource } = stored.span;
      const event = { name: 'db.exception', attributes: this.#createAttributes(2) };
      // A record can be slightly older than its span, or arrive much later.
      const timeUnixNano = String(getStartNs(stored.span) + BigInt(random.pick([-30_000, 5, 20 * minuteMs])) * nsPerMs);
      // Equal records of two writers would be one record, whose writer depends on the order of the log.
      const flags = writerNames.indexOf(writer);
      const record = { traceId, spanId, timeUnixNano, flags, eventName: event.name, attributes: event.attributes };
      const logRecords = random.below(4) === 0 ? [record, record] : [record];
      // Equal records within one export are separate records.
      for (const content of logRecords.map((copy) => JSON.stringify([resource, copy]))) {
        repeatCounts.set(content, (repeatCounts.get(content) ?? 0) + 1);
        this.oracle.addRecord(stored, { event, writer, id: `${repeatCounts.get(content)} ${content}` });
      }
      return { resource, scopeLogs: [{ logRecords }] };
    });
    return runningStore.writeLogs?.(encodeJsonExport({ resourceLogs }, 'logs'), toSource({ tenant, writer }));
  }
}
