/** Assembles alerting from a node's flags: the watched files, evaluation, delivery and metrics. */
import type { NodeConfig } from '../../config/node-config.ts';
import type { Warn } from '../../config/settings.ts';
import { getRuleKey, type AlertRule } from '../../service/alerts/alert-rule.ts';
import type { AlertService } from '../../service/alerts/alert-service.ts';
import { findRuleState, type RuleState } from '../../service/alerts/alert-state.ts';
import type { DeliveryLoop } from '../outbound/delivery-loop.ts';
import type { AuthSetup } from '../auth/auth-files.ts';
import type { ServerMetrics } from '../metrics/server-metrics.ts';
import type { OutboundClients } from '../outbound/outbound-client.ts';
import { noPrices, type PriceList } from '../prices/prices.ts';
import { type WatchedFileFlag, WatchedFile } from '../watched-file.ts';
import { parseSignedTarget } from '../outbound/webhook-target.ts';
import type { DeliveryDeps } from './alert-delivery.ts';
import { startWebhookDelivery } from './alert-webhook.ts';
import { parseAlertmanagerTargets, startAlertmanagerDelivery } from './alertmanager.ts';
import { createCellCheck } from './cell-check.ts';
import { parseRulesFile, requireAlertTenants } from './rules-file.ts';
import type { RuleChecker } from './warnings/rule-checker.ts';

interface AlertingDeps extends Pick<DeliveryDeps, 'clock' | 'logger'> {
  readonly clients: OutboundClients;
  readonly metrics: ServerMetrics;
  readonly ruleChecker: RuleChecker;
  readonly auth: Pick<AuthSetup, 'hasOtherTenants' | 'addTenantCheck'>;
}

export interface Alerting {
  readonly files: readonly WatchedFile[];
  readonly getRulesDigest: () => string;
  /** Why the rules file was rejected, or null if its content is in effect. */
  readonly getRulesProblem: () => string | null;
  readonly start: (store: DeliveryDeps['store'], prices: PriceList | undefined) => void;
  /** Stops delivery. Evaluation stops with the store. */
  readonly close: () => void;
}

/** Rejects with a one-line error if a file is invalid. */
export async function openAlerting(rulesPath: string, config: NodeConfig, deps: AlertingDeps): Promise<Alerting> {
  const { alertmanager, alertWebhook, alertGateway, alertGatewayToken } = config;
  const files: WatchedFile[] = [];
  let deliveryDeps: DeliveryDeps | null = null;
  let loops: Readonly<Record<'alertmanager' | 'webhook', readonly DeliveryLoop[]>> = { alertmanager: [], webhook: [] };
  const watch = async <Value>(flag: WatchedFileFlag, path: string, parse: (content: string, warn: Warn) => Value) => {
    let value: Value;
    const load = (content: string, warn: Warn): void => {
      value = parse(content, warn);
      // A corrected URL takes effect without waiting for the backoff.
      if (deliveryDeps !== null && flag !== 'alert-rules') restartDelivery();
    };
    files.push(await WatchedFile.open(path, { ...deps, flag, load }));
    return (): Value => value;
  };
  const getRuleSet = await watch('alert-rules', rulesPath, (content, warn) => {
    const ruleSet = parseRulesFile(content);
    for (const rule of ruleSet.rules) deps.ruleChecker.assertEvaluable(rule);
    requireAlertTenants(ruleSet, deps.auth.hasOtherTenants());
    for (const warning of ruleSet.warnings ?? []) warn(warning);
    for (const rule of ruleSet.rules) {
      const warnings = deps.ruleChecker.listWarnings(rule);
      if (warnings.length > 0) warn(`rule ${getRuleKey(rule)}: ${warnings.join(' ')}`);
    }
    return ruleSet;
  });
  deps.auth.addTenantCheck((hasOtherTenants) => requireAlertTenants(getRuleSet(), hasOtherTenants));
  const getTargets =
    alertmanager === null ? () => [] : await watch('alertmanager', alertmanager, parseAlertmanagerTargets);
  const getWebhook = alertWebhook === null ? null : await watch('alert-webhook', alertWebhook, parseSignedTarget);
  const getToken =
    alertGatewayToken === null ? () => null : await watch('alert-gateway-token', alertGatewayToken, parseToken);

  function restartDelivery(): void {
    const current = deliveryDeps;
    for (const loop of Object.values(loops).flat()) loop.close();
    if (current === null) return;
    const options = { ...current, labels: config.alertmanagerLabels ?? {} };
    loops = {
      alertmanager: getTargets().map((target, position) => startAlertmanagerDelivery(target, position, options)),
      webhook: getWebhook === null ? [] : [startWebhookDelivery(getWebhook(), current)],
    };
  }

  return {
    files,
    getRulesDigest: () => getRuleSet().digest,
    getRulesProblem: () => files.find(({ flag }) => flag === 'alert-rules')?.problem ?? null,
    start: (store, prices = noPrices) => {
      const { external, internal } = deps.clients;
      store.alerts.start({
        getRuleSet,
        estimateCost: prices.computeCost.bind(prices),
        checkCells:
          alertGateway === null ? null : createCellCheck({ ...deps, client: internal, url: alertGateway, getToken }),
        hasWebhook: getWebhook !== null,
      });
      deliveryDeps = { ...deps, client: external, store };
      restartDelivery();
      registerMetrics(
        deps.metrics,
        store.alerts,
        (target) => loops[target].filter(({ isFailing }) => isFailing).length,
      );
    },
    close: () => {
      deliveryDeps = null;
      restartDelivery();
    },
  };
}

function parseToken(content: string): string {
  if (/^[!-~]+$/.test(content.trim())) return content.trim();
  throw new Error('the file must contain only a token');
}

function registerMetrics(
  metrics: ServerMetrics,
  alerts: AlertService,
  countFailing: (target: 'alertmanager' | 'webhook') => number,
): void {
  const registerByRule = (
    name: string,
    help: string,
    read: (state: RuleState | null, rule: AlertRule) => number,
  ): void =>
    metrics.registerLabeledGauge('rule', name, help, () =>
      Object.fromEntries(
        alerts.ruleSet.rules.map((rule) => [getRuleKey(rule), read(findRuleState(alerts.state, rule), rule)]),
      ),
    );
  registerByRule(
    'quorate_alert_rule_lag_seconds',
    'How far the evaluation of an alert rule is behind schedule. The label is TENANT/NAME.',
    (_, rule) => alerts.computeLagMs(rule) / 1_000,
  );
  registerByRule(
    'quorate_alert_rule_failing',
    '1 if the latest evaluation of an alert rule failed. `quorate alert list` shows the error.',
    (state) => Number(state?.error != null),
  );
  registerByRule(
    'quorate_alert_rule_gap_timestamp_seconds',
    'The Unix time at which an alert rule last skipped spans that it could not evaluate, or 0 if it never has.',
    (state) => (state?.kind === 'trace' ? (state.gapAtMs ?? 0) / 1_000 : 0),
  );
  metrics.registerLabeledGauge(
    'target',
    'quorate_alert_delivery_failing',
    'The number of URLs to which the latest delivery of alerts failed, by target. Only the leader delivers alerts.',
    () => ({ alertmanager: countFailing('alertmanager'), webhook: countFailing('webhook') }),
  );
  metrics.registerCounter(
    'quorate_alert_webhook_losses_total',
    'How often retention removed alert events before --alert-webhook had accepted them, or a transition was skipped because the webhook kept rejecting it.',
    () => alerts.outbox.lossCount,
  );
}
