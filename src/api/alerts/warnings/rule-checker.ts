/**
 * Checks alert rules, archive rules and submitted queries against the settings that can make them ineffective, and alert
 * rules also for mistakes (docs/alerts.md). It reads no spans: the alert service reports what a rule has examined.
 *
 * A finding is a warning, because it is a guess or may not apply to older spans, except for a comparison with a hashed
 * attribute. Warnings are logged, so they quote no
 * attribute value or search text from a query.
 */
import { toError } from '../../../common/errors.ts';
import { formatDuration } from '../../../common/format.ts';
import type { RoutingHistory } from '../../../common/routing-history.ts';
import { anyTenant, defaultTenant, defaultTenants } from '../../../common/tenants.ts';
import { dayMs, nsPerMs } from '../../../common/units.ts';
import type { AuthFile } from '../../../config/auth-file.ts';
import type { NodeConfig } from '../../../config/node-config.ts';
import { bodyKey, severityKey, severityLevelKey } from '../../../otlp/logs/stored-record.ts';
import type { ReadAccess } from '../../../otlp/services.ts';
import { parseQuery } from '../../../query/language/parse-query.ts';
import { everySpan, type TraceCondition } from '../../../query/language/query.ts';
import { minFormatLevelForRuleAliases } from '../../../raft/format-level.ts';
import type { QueryRule } from '../../../raft/types.ts';
import type { Clock } from '../../../platform/clock.ts';
import type { ClusterAdmin } from '../../../replication/cluster-admin.ts';
import { hasLevel16Rules } from '../../../replication/upgrade/rule-meaning.ts';
import { type AlertRule, listTraceConjuncts } from '../../../service/alerts/alert-rule.ts';
import { needsMinCount } from '../../../service/alerts/window-measurement.ts';
import { rejectHashedComparisons } from '../../query/hashed-comparisons.ts';
import { type AccessConfig, listAccessWarnings, listRequiredNames } from './access-warnings.ts';
import { listLogicWarnings } from './logic-warnings.ts';
import { listQueryNameWarnings } from './name-warnings.ts';
import { listRedactionWarnings } from './redaction-warnings.ts';
import {
  getRuleInputs,
  listMeasuredAttributes,
  listQueryLiterals,
  type QueryInputs,
  type Subject,
} from './rule-inputs.ts';
import { listTextWarnings } from './text-warnings.ts';

type RuleCheckerConfig = AccessConfig &
  Pick<NodeConfig, 'alertGateway' | 'alertGatewayToken' | 'logs' | 'prices' | 'redaction' | 'retention'>;

interface RuleCheckerDeps {
  readonly clock: Pick<Clock, 'nowMs'>;
  /** Returns the version in effect, or null without `--auth`. */
  readonly getAuthFile: () => AuthFile | null;
}

interface RunningCluster {
  readonly cluster: Pick<ClusterAdmin, 'settings' | 'status'>;
  readonly routingHistory: RoutingHistory;
}

const maxWarnings = 20;

const formatAge = (ageMs: number): string => formatDuration(BigInt(Math.round(ageMs)) * nsPerMs);

export class RuleChecker {
  readonly #config: RuleCheckerConfig;
  readonly #deps: RuleCheckerDeps;
  /** The warnings that depend only on the rule and the flags. The web UI polls the listing. */
  readonly #fixedWarnings = new WeakMap<AlertRule, readonly string[]>();
  /** By query. The status of the archive is polled. */
  readonly #archiveConditions = new Map<string, TraceCondition>();
  #running: RunningCluster | null = null;

  constructor(config: RuleCheckerConfig, deps: RuleCheckerDeps) {
    this.#config = config;
    this.#deps = deps;
  }

  /** Until this call, the checks rely on the node's own flags, because the rules file is loaded before the store opens. */
  attach(running: RunningCluster): void {
    this.#running = running;
  }

  /** Throws if the rule needs the plain value of a hashed attribute. */
  assertEvaluable(rule: AlertRule): void {
    try {
      rejectHashedComparisons(getRuleInputs(rule), this.#config.redaction);
    } catch (error) {
      throw new Error(`rule ${rule.alert}: ${toError(error).message}`, { cause: error });
    }
  }

  /** Without `canReadTenant`, the result reveals nothing about the rule's tenant, not even whether it exists. */
  listWarnings(rule: AlertRule, { canReadTenant = true } = {}): string[] {
    const [config, auth] = [this.#config, this.#deps.getAuthFile()];
    const inputs = getRuleInputs(rule);
    const fixedWarnings = this.#fixedWarnings.getOrInsertComputed(rule, () => [
      ...listLogicWarnings(rule),
      ...listTextWarnings(rule),
      ...listQueryNameWarnings(rule.traces),
      ...this.#checkFlags(inputs, 'rule'),
      ...checkPrices(rule, config),
    ]);
    const warnings = new Set([
      ...(canReadTenant || auth === null ? listAccessWarnings({ ...rule, subject: 'rule' }, config, auth) : []),
      ...this.#checkFormatLevel(rule),
      ...this.#checkRetention(rule),
      ...this.#checkCells(rule, auth),
      ...fixedWarnings,
    ]);
    return [...warnings].slice(0, maxWarnings);
  }

  listArchiveRuleWarnings({ tenant, query }: QueryRule): string[] {
    const traces = this.#archiveConditions.getOrInsertComputed(query, () => parseQuery(query).traces);
    const auth = this.#deps.getAuthFile();
    const isForAll = tenant === anyTenant;
    const rule = { subject: 'rule', tenant: isForAll ? defaultTenant : tenant, traces } as const;
    return [
      ...(isForAll && auth !== null ? [] : listAccessWarnings(rule, this.#config, auth)),
      ...this.#checkFlags({ traces }, 'rule'),
      ...listQueryNameWarnings(traces),
    ].slice(0, maxWarnings);
  }

  /** Throws `bad-request` if the query needs the plain value of a hashed attribute. */
  listQueryWarnings(inputs: QueryInputs, access: ReadAccess): string[] {
    const { redaction } = this.#config;
    rejectHashedComparisons(inputs, redaction);
    const warnings = new Set([
      ...this.listSourceWarnings(inputs, access),
      ...(redaction === null ? [] : listRedactionWarnings(inputs, redaction, 'query')),
      ...listQueryNameWarnings(inputs.traces),
    ]);
    return [...warnings].slice(0, maxWarnings);
  }

  /**
   * Lists why the spans or log records that a query tests cannot arrive, or cannot be read by the client. Reveals nothing
   * about the tenants and services that the client cannot read.
   */
  listSourceWarnings(inputs: QueryInputs, { tenants = defaultTenants, services }: ReadAccess): string[] {
    const { traces } = inputs;
    const auth = this.#deps.getAuthFile();
    const readableTraces: TraceCondition = services === null ? traces : { kind: 'some', spans: everySpan };
    const coveredTenants = tenants.has(anyTenant) ? (auth?.tenants ?? tenants).union(defaultTenants) : tenants;
    const warningsByTenant = Array.from(coveredTenants, (tenant) =>
      listAccessWarnings({ subject: 'query', tenant, traces: readableTraces }, this.#config, auth),
    );
    const quote = (name: string): string => JSON.stringify(name.slice(0, 64));
    return [
      ...(warningsByTenant.every(({ length }) => length > 0) ? warningsByTenant.flat() : []),
      ...listRequiredNames(traces, 'tenant')
        .filter((name) => !tenants.has(name) && !tenants.has(anyTenant))
        .map(
          (name) =>
            `The query tests the tenant ${quote(name)}, which the request does not select: add --tenant or X-Scope-OrgID.`,
        ),
      ...listRequiredNames(traces, 'service')
        .filter((name) => services?.has(name) === false)
        .map((name) => `The query tests the service ${quote(name)}, which this client may not read.`),
      ...checkLogPolicy(inputs, this.#config.logs, 'query'),
    ];
  }

  /** Checks the flags that decide what is stored. */
  #checkFlags(inputs: QueryInputs, subject: Subject): string[] {
    const { redaction, logs } = this.#config;
    return [
      ...(redaction === null ? [] : listRedactionWarnings(inputs, redaction, subject)),
      ...checkLogPolicy(inputs, logs, subject),
    ];
  }

  #checkFormatLevel(rule: AlertRule): string[] {
    const dependsOnLevel = rule.level16 !== undefined || rule.isLevel16 === true;
    const level = dependsOnLevel ? (this.#running?.cluster.status.formatLevel ?? null) : null;
    return level === null || !hasLevel16Rules(level)
      ? []
      : [
          `Until the cluster reaches format level ${minFormatLevelForRuleAliases}, the rule has the meaning that it has in 1.2.0, and differs from a search. Finish the upgrade.`,
        ];
  }

  #checkRetention(rule: AlertRule): string[] {
    const { cluster } = this.#running ?? {};
    const { ageMs, bytes } = cluster?.settings?.retention ?? { ageMs: null, bytes: null };
    // This node's value is not in force until the other voters have reported theirs.
    const retentionMs = ageMs ?? this.#config.retention.ageMs ?? Infinity;
    const trimmedToMs = bytes === null ? null : (cluster?.status.retention.trimmedToMs ?? null);
    const retainedMs = trimmedToMs === null ? Infinity : Math.max(0, this.#deps.clock.nowMs() - trimmedToMs);
    const keptMs = Math.min(retentionMs, retainedMs);
    if (keptMs === Infinity) return [];
    const limit = `${retainedMs < retentionMs ? '--retention-bytes currently' : '--retention'} keeps spans for only ${formatAge(keptMs)}`;
    if (rule.kind === 'threshold')
      return rule.windowMs + rule.afterMs < keptMs
        ? []
        : [`The window is never complete, because ${limit}. Shorten \`window\` or \`after\`, or keep spans longer.`];
    if (rule.afterMs >= keptMs)
      return [`Traces expire before they are evaluated, because ${limit}. Shorten \`after\`, or keep spans longer.`];
    return rule.expireAfterMs > keptMs
      ? [
          `Open alerts expire before \`expire_after\`, because ${limit}. Shorten \`expire_after\`, or keep spans longer.`,
        ]
      : [];
  }

  #checkCells(rule: AlertRule, auth: AuthFile | null): string[] {
    const { alertGateway, alertGatewayToken } = this.#config;
    if (alertGateway === null && !this.#hasOtherCells()) return [];
    if (rule.kind === 'threshold')
      return needsMinCount(rule.measure)
        ? []
        : ['This cluster is one of several cells, so the threshold applies to only its share of the total.'];
    if (listTraceConjuncts(rule.traces).every(({ kind }) => kind === 'some')) return [];
    if (alertGateway === null)
      return [
        'This cluster is one of several cells, so a span in another cell counts as missing. Set --alert-gateway.',
      ];
    const needsToken = auth !== null && !(auth.anonymous.roles.has('read') && rule.tenant === defaultTenant);
    return needsToken && alertGatewayToken === null
      ? ['Alerts stay unconfirmed, because the other cells are searched without a token. Set --alert-gateway-token.']
      : [];
  }

  /** No flag makes a cluster a cell, but gateways name their cells in each export, as in `trace:a=1,b=2`. */
  #hasOtherCells(): boolean {
    const layouts = this.#running?.routingHistory.lastUsedMsByLayout ?? [];
    return [...layouts].some(([layout, usedMs]) => layout.includes(',') && this.#deps.clock.nowMs() - usedMs < dayMs);
  }
}

function checkLogPolicy(inputs: QueryInputs, logs: NodeConfig['logs'], subject: Subject): string[] {
  if (logs === 'all') return [];
  const testedKeys = listQueryLiterals(inputs.traces).flatMap(({ condition }) =>
    condition.kind === 'attribute' ? (condition.key ?? []) : [],
  );
  const keys = [...testedKeys, ...(inputs.measures ?? []).flatMap(listMeasuredAttributes), ...(inputs.keys ?? [])];
  const recordKey = [bodyKey, severityKey, severityLevelKey].find((name) =>
    keys.some((key) => `${key}.`.startsWith(`${name}.`)),
  );
  const eventKey = keys.find((key) => /^(?:exception\.(?:type|message|stacktrace)|event\.name)$/.test(key));
  if (logs === 'events')
    return recordKey === undefined || eventKey !== undefined
      ? []
      : [
          `The ${subject} reads ${recordKey}, but \`--logs events\` stores only exceptions and events. Use \`--logs all\`.`,
        ];
  if (recordKey !== undefined) return [`The ${subject} reads ${recordKey}, but \`--logs off\` stores no log records.`];
  return eventKey === undefined
    ? []
    : [
        `The ${subject} reads ${eventKey}, but \`--logs off\` drops the exceptions and events that are sent as log records.`,
      ];
}

const checkPrices = (rule: AlertRule, { prices }: RuleCheckerConfig): string[] =>
  rule.kind === 'threshold' && rule.measure.kind === 'cost' && prices === null
    ? ['Without --prices, the cost includes only the model calls that report their own cost.']
    : [];
