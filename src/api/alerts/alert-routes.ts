/** `GET /api/v1/alerts` and `POST /api/v1/alerts/test`. Neither can change a rule. */
import type { FastifyInstance } from 'fastify';
import { badRequest, toError } from '../../common/errors.ts';
import { anyTenant } from '../../common/tenants.ts';
import { Visibility } from '../../query/visibility.ts';
import { type AlertRule, getRuleKey, type RuleIdentity } from '../../service/alerts/alert-rule.ts';
import type { ApiOptions } from '../api-options.ts';
import type { Principal } from '../auth/authorizer.ts';
import { omitResponseExcerpt } from '../outbound/outbound-client.ts';
import { noPrices } from '../prices/prices.ts';
import { markGaps } from '../query/gap-responses.ts';
import { serveLongQuery } from '../query/long-query.ts';
import { resolveRange, toRangeMs } from '../parameters/time-range.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import type { RulesFile } from './rules-file.ts';

export async function alertRoutes(
  server: FastifyInstance,
  options: Pick<ApiOptions, 'store' | 'clock' | 'ruleChecker' | 'prices' | 'getRulesProblem'>,
): Promise<void> {
  const { store, clock, ruleChecker, prices = noPrices } = options;
  const serve = createRouter(server, clock);
  serve(routes.listAlerts, async ({ principal }, reply) => {
    void reply.header('quorate-node', store.id);
    const { alerts } = store;
    await alerts.checkNames(principal);
    const rules = addWarnings(alerts.list(principal), alerts.ruleSet.rules, (rule) => [
      ...(alerts.ruleSet.warnings ?? []),
      ...ruleChecker.listWarnings(rule),
    ]);
    // A receiver's response can quote the alerts of any tenant.
    const seesAllRules = rules.length === alerts.ruleSet.rules.length;
    const deliveryFailures = alerts.deliveryFailures.map((failure) =>
      seesAllRules ? failure : { ...failure, error: omitResponseExcerpt(failure.error) },
    );
    const problem = options.getRulesProblem?.() ?? null;
    return {
      rules,
      deliveryFailures,
      ...(problem !== null && { rejectedFile: { node: store.id, problem: redactProblem(problem, principal) } }),
      ...(alerts.isStopped && { isStopped: true as const }),
    };
  });
  serve(routes.testAlerts, async ({ body, query, nowMs, principal }, reply) => {
    void reply.header('quorate-node', store.id);
    const { rules, warnings = [] } = await parseRules(body, principal, ruleChecker);
    const listWarnings = (rule: AlertRule): string[] => [
      ...warnings,
      ...ruleChecker.listWarnings(rule, { canReadTenant: Visibility.forClient(principal).allowsTenant(rule.tenant) }),
    ];
    const request = {
      ...toRangeMs(resolveRange(query, nowMs)),
      rules,
      consistency: query.consistency,
      estimateCost: prices.computeCost.bind(prices),
      isCanceled: () => reply.raw.destroyed,
    };
    return serveLongQuery(reply, store.alerts.getBacktester(principal), query.timeout, async (tester, headers) => {
      const response = await tester.backtest({ ...request, onGap: (gap) => markGaps(headers, [gap]) });
      return { ...response, rules: addWarnings(response.rules, rules, listWarnings) };
    });
  });
}

/** The reason can quote a rule of any tenant. */
function redactProblem(problem: string, { tenants }: Principal): string {
  if (tenants === undefined || tenants.has(anyTenant)) return problem;
  const line = /^is invalid \((line \d+):/.exec(problem)?.[1];
  return `was rejected (${line === undefined ? '' : `${line}: `}the node's log has the reason)`;
}

/** Appends to the warnings of the alert service, which depend on the spans that a rule has examined. */
function addWarnings<Result extends RuleIdentity & { readonly warnings: readonly string[] }>(
  results: readonly Result[],
  rules: readonly AlertRule[],
  listWarnings: (rule: AlertRule) => readonly string[],
): Result[] {
  const rulesByKey = new Map(rules.map((rule) => [getRuleKey(rule), rule]));
  return results.map((result) => {
    const rule = rulesByKey.get(getRuleKey(result));
    return rule === undefined ? result : { ...result, warnings: [...result.warnings, ...listWarnings(rule)] };
  });
}

async function parseRules(
  content: string,
  principal: Principal,
  ruleChecker: ApiOptions['ruleChecker'],
): Promise<RulesFile> {
  // Loaded on demand, because the YAML parser would slow the start of every node.
  const { parseRulesFile, requireAlertTenants } = await import('./rules-file.ts');
  const { tenants, hasSeveralTenants } = Visibility.forClient(principal);
  const [implicitTenant] = tenants ?? [];
  try {
    const file = parseRulesFile(content, implicitTenant);
    for (const rule of file.rules) ruleChecker.assertEvaluable(rule);
    if (hasSeveralTenants) requireAlertTenants(file, true);
    return file;
  } catch (error) {
    throw badRequest(toError(error).message);
  }
}
