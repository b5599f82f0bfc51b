/** A simulated cluster with alert rules, whose rounds are ten times as frequent as in production. */
import { listAlertmanagerAlerts } from '../../../src/api/alerts/alertmanager-alerts.ts';
import { parseRulesFile } from '../../../src/api/alerts/rules-file.ts';
import type { AlertRuleStatus, AlertTransition } from '../../../src/common/alert-types.ts';
import type { Entry } from '../../../src/raft/types.ts';
import type { RuleSet } from '../../../src/service/alerts/alert-rule.ts';
import type { ExportSource } from '../../../src/service/ingest.ts';
import type { TraceStore } from '../../../src/service/trace-store.ts';
import { readLogStream } from '../../../src/store/log/log-stream.ts';
import { createBackup } from '../../recovery/simulated-recovery.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { bytesField, fixed64Field, messageField } from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from '../store-cluster.ts';

export const paymentRule = { alert: 'NoLedger', query: '{service:payment} !{service:ledger}', after: '2s' };

export const toTraceId = (trace: number): string => trace.toString(16).padStart(32, '0');

interface ItemOptions {
  /** Also determines the span ID, which is its first eight bytes. */
  readonly name?: string;
  readonly startMs?: number;
  readonly durationMs?: number;
  readonly values?: Readonly<Record<string, string | number>>;
}

/** Encodes one span for each trace. */
export function encodeSpans(
  service: string,
  traces: readonly number[],
  { name = service, startMs = epochMs, durationMs = 1, values = {} }: ItemOptions = {},
): Uint8Array {
  const fields = [
    bytesField(2, Buffer.alloc(8, name)),
    bytesField(5, name),
    fixed64Field(7, BigInt(Math.floor(startMs)) * 1_000_000n),
    fixed64Field(8, BigInt(Math.floor(startMs) + durationMs) * 1_000_000n),
    ...Object.entries(values).map(([key, value]) => encodeAttribute(9, key, value)),
  ];
  const spans = traces.map((trace) =>
    messageField(2, [bytesField(1, Buffer.from(toTraceId(trace), 'hex')), ...fields]),
  );
  return messageField(1, [messageField(1, [encodeAttribute(1, 'service.name', service)]), messageField(2, spans)]);
}

/** Encodes a log record with the attribute `audit`. Its span is never sent. */
export function encodeRecord(audit: string, trace: number, name: string): Uint8Array {
  const record = messageField(2, [
    fixed64Field(1, BigInt(epochMs) * 1_000_000n),
    encodeAttribute(6, 'audit', audit),
    bytesField(9, Buffer.from(toTraceId(trace), 'hex')),
    bytesField(10, Buffer.alloc(8, name)),
    bytesField(12, name),
  ]);
  return messageField(1, [messageField(1, [encodeAttribute(1, 'service.name', 'audit')]), messageField(2, [record])]);
}

export class AlertCluster extends StoreCluster {
  #ruleSet: RuleSet;

  constructor(rules: readonly object[], { tuning, ...options }: Partial<StoreClusterOptions> = {}) {
    const alertTuning = { alertRoundMs: 500, alertGraceMs: 3_000, alertClosedMs: 2_000, indexFlushEntries: 8 };
    super({ logVerifyBytes: 1e6, ...options, tuning: { ...alertTuning, ...tuning } });
    this.#ruleSet = parseRulesFile(JSON.stringify({ rules }));
  }

  setRules(rules: readonly object[]): void {
    this.#ruleSet = parseRulesFile(JSON.stringify({ rules }));
  }

  override async start(...nodes: readonly ClusterNode[]): Promise<void> {
    await super.start(...nodes);
    for (const { runningStore } of nodes)
      runningStore.alerts.start({
        getRuleSet: () => this.#ruleSet,
        estimateCost: () => null,
        checkCells: null,
        hasWebhook: true,
      });
  }

  async startAll(): Promise<this> {
    await this.start(...this.nodes.filter(({ store }) => store === null));
    await this.runUntil(() => this.leader !== null);
    await this.waitUntilCaughtUp();
    return this;
  }

  /** The store of the leader. */
  get store(): TraceStore {
    if (this.leader === null) throw new Error('the cluster has no leader');
    return this.leader.runningStore;
  }

  /** The status of the first rule. */
  get status(): AlertRuleStatus {
    return this.store.alerts.list(null)[0] as AlertRuleStatus;
  }

  get openTraces(): number[] {
    return this.status.openTraces.map(({ traceId }) => Number.parseInt(traceId, 16));
  }

  async send(service: string, traces: readonly number[], options: ItemOptions & ExportSource = {}): Promise<void> {
    await this.scheduler.complete(this.store.write(encodeSpans(service, traces, options), options));
  }

  /** Moves all wall clocks forward, and lets a few rounds pass. */
  async skip(durationMs: number): Promise<void> {
    for (const { skew } of this.nodes) skew.offsetMs += durationMs;
    await this.runFor(1_500);
  }

  async readTransitions(store?: Pick<TraceStore, 'events'>): Promise<AlertTransition[]> {
    return (await this.readEvents(store)).flat();
  }

  /** Returns the transitions of each event. */
  async readEvents({ events }: Pick<TraceStore, 'events'> = this.store): Promise<AlertTransition[][]> {
    const transitions: AlertTransition[][] = [];
    for (let index = events.baseIndex; index < events.appliedIndex;) {
      const page = await this.scheduler.complete(events.read(index, { services: null, onlyErrors: false }));
      for (const { json } of page.events)
        transitions.push((JSON.parse(json) as { data: { transitions?: AlertTransition[] } }).data.transitions ?? []);
      index = page.lastIndex;
    }
    return transitions;
  }

  /** Returns the transitions in the form `firing 3`. */
  async readHistory(): Promise<string[]> {
    return (await this.readTransitions()).map(({ state, traceId }) =>
      traceId === undefined ? state : `${state} ${Number.parseInt(traceId, 16)}`,
    );
  }

  /** Returns the transitions in the form `NoLedger resolved 3 recovered`. */
  async readReasons(): Promise<string[]> {
    return (await this.readTransitions()).map(({ alert, state, traceId, group, count, reason }) =>
      [alert, state, traceId && Number.parseInt(traceId, 16), group?.service, count, reason].filter(Boolean).join(' '),
    );
  }

  /** Returns what Alertmanager would receive. */
  listNotifications() {
    const { alerts, events } = this.store;
    return listAlertmanagerAlerts(alerts.ruleSet, alerts.state, '', events.logTimeMs).map(
      ({ labels, annotations, endsAt }) => ({ labels, annotations, isOpen: Date.parse(endsAt) > events.logTimeMs }),
    );
  }

  async deleteTrace(trace: number): Promise<void> {
    const request = {
      tenant: 'default',
      traceIds: Buffer.from(toTraceId(trace), 'hex'),
      spans: 0,
      ticket: null,
      by: null,
    };
    await this.scheduler.complete(this.store.deletions.deleteTraces(request));
  }

  /** Returns the entries of the leader's log. */
  async readEntries(): Promise<Entry[]> {
    const { entries } = await readLogStream((await createBackup(this, this.leader as ClusterNode)).read());
    const list: Entry[] = [];
    for await (const entry of entries) list.push(entry);
    return list;
  }

  async backtest(fromMs = 0, tenants = ['default']) {
    const request = { rules: this.#ruleSet.rules, fromMs, toMs: Infinity, consistency: null, estimateCost: () => null };
    const access = { services: null, tenants: new Set(tenants) };
    return (await this.scheduler.complete(this.store.alerts.backtest(request, access))).rules;
  }
}
