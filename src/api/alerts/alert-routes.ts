/** `GET /api/v1/alerts` and `POST /api/v1/alerts/test`. Neither can change a rule. */
import type { FastifyInstance } from 'fastify';
import { badRequest, toError } from '../../common/errors.ts';
import { defaultTenant } from '../../common/tenants.ts';
import type { AlertRule } from '../../service/alerts/alert-rule.ts';
import type { ApiOptions } from '../api-options.ts';
import type { Principal } from '../auth/authorizer.ts';
import { noPrices } from '../prices/prices.ts';
import { markGaps } from '../query/gap-responses.ts';
import { serveLongQuery } from '../query/long-query.ts';
import { resolveRange, toRangeMs } from '../query/time-range.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';

export async function alertRoutes(
  server: FastifyInstance,
  { store, clock, prices = noPrices }: Pick<ApiOptions, 'store' | 'clock' | 'prices'>,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.listAlerts, async ({ principal }, reply) => {
    void reply.header('quorate-node', store.id);
    return { rules: store.alerts.list(principal), deliveryFailures: store.alerts.deliveryFailures };
  });
  serve(routes.testAlerts, async ({ body, query, nowMs, principal }, reply) => {
    void reply.header('quorate-node', store.id);
    const request = {
      ...toRangeMs(resolveRange(query, nowMs)),
      rules: await parseRules(body, principal),
      consistency: query.consistency,
      estimateCost: prices.computeCost.bind(prices),
      isCanceled: () => reply.raw.destroyed,
    };
    return serveLongQuery(reply, store.alerts.getBacktester(principal), query.timeout, (tester, headers) =>
      tester.backtest({ ...request, onGap: (gap) => markGaps(headers, [gap]) }),
    );
  });
}

async function parseRules(content: string, { tenants }: Principal): Promise<readonly AlertRule[]> {
  // Loaded on demand, because the YAML parser would slow the start of every node.
  const { parseRulesFile } = await import('./rules-file.ts');
  const [implicitTenant] = tenants?.size === 1 ? tenants : [defaultTenant];
  try {
    return parseRulesFile(content, implicitTenant).rules;
  } catch (error) {
    throw badRequest(toError(error).message);
  }
}
