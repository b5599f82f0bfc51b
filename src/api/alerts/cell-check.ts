/**
 * `--alert-gateway`: checks a match against the other cells, over which a failover can split a trace. It searches for
 * evidence against the match, such as the span that the rule found missing. An empty response never suppresses an
 * alert, so neither does a wrong URL or token.
 */
import { toError } from '../../common/errors.ts';
import { listMissingCells } from '../../common/gap-encoding.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { strictTenantsHeader, tenantHeader } from '../../common/tenants.ts';
import type { Clock } from '../../platform/clock.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { negateQuery } from '../../query/language/query-rewrites.ts';
import { combineOperands, type TraceCondition } from '../../query/language/query.ts';
import { listTraceConjuncts } from '../../service/alerts/alert-rule.ts';
import type { CellCheck } from '../../service/alerts/trace-evaluation.ts';
import type { OutboundClient } from '../outbound/outbound-client.ts';
import type { ResponseBody } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';

interface CellCheckOptions {
  readonly client: OutboundClient;
  readonly url: string;
  readonly getToken: () => string | null;
  readonly clock: Clock;
  readonly logger: Logger;
}

export function createCellCheck(options: CellCheckOptions): CellCheck {
  const { clock, logger } = options;
  /** Without this pause, a gateway that hangs would cost one timeout for each trace. */
  const retryAtMsByTenant = new Map<string, number>();
  return async ({ tenant, traces }, traceIds) => {
    // More spans cannot make a positive group false.
    const refutations = listTraceConjuncts(traces)
      .filter(({ kind }) => kind !== 'some')
      .map(negateQuery);
    const refutedIds = new Set<string>();
    if (refutations.length === 0 || traceIds.length === 0) return refutedIds;
    if (clock.monotonicMs() < (retryAtMsByTenant.get(tenant) ?? 0)) return null;
    const spans = combineOperands(
      'or',
      traceIds.map((id) => ({ kind: 'trace-id', id }) as const),
    );
    try {
      for (const refutation of refutations)
        for (const id of await searchGateway(
          { kind: 'and', operands: [{ kind: 'some', spans }, refutation] },
          tenant,
          options,
        ))
          refutedIds.add(id);
      return refutedIds;
    } catch (error) {
      retryAtMsByTenant.set(tenant, clock.monotonicMs() + 2 * limits.alertRoundMs);
      logger.warn({ tenant, error: toError(error).message }, 'failed to confirm alerts through --alert-gateway');
      return null;
    }
  };
}

/** Rejects unless the result covers all cells, except those in the state `gone`, which may never return. */
async function searchGateway(
  traces: TraceCondition,
  tenant: string,
  { client, url, getToken }: CellCheckOptions,
): Promise<string[]> {
  const token = getToken();
  const query = new URLSearchParams({
    q: formatQuery({ traces, lastMs: null }),
    limit: `${limits.alertTracesMax + 1}`,
    archive: 'false',
  });
  const response = await client.send({
    url: `${url}${routes.searchTraces.path}?${String(query)}`,
    headers: {
      [tenantHeader]: tenant,
      [strictTenantsHeader]: 'true',
      ...(token !== null && { authorization: `Bearer ${token}` }),
    },
    timeoutMs: limits.readDeadlineMs,
  });
  const page = (await response.json()) as ResponseBody<typeof routes.searchTraces>;
  if (page.truncated || listMissingCells(response.headers).length > 0) throw new Error('the result is incomplete');
  return page.traces.map(({ traceId }) => traceId);
}
