/** Operations in which an operator changes flags, keys or cells, intentionally or by mistake. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseTraceKey } from '../../support/trace-keys.ts';
import { waitForGateway, waitForReplication } from '../checks.ts';
import { check, checkStatus, checkSuccess, type Context, formatResponse, waitUntil } from '../context.ts';
import { drawSpan, formatTrace, getTenant, toExportRequest } from '../workload.ts';
import { drawNewTrace, send } from './traces.ts';

/** The variables that can be omitted together, by the safeguard that they enable. */
const safeguards = {
  auth: ['QUORATE_AUTH'],
  tenants: ['QUORATE_TENANT_HEADER'],
  removal: ['QUORATE_REDACT'],
  hashing: ['QUORATE_REDACT_HASH', 'QUORATE_REDACT_KEY_FILE'],
  prompts: ['QUORATE_REDACT_PROMPTS'],
};

export const listSafeguards = ({ deployment }: Context): [string, string[]][] =>
  Object.entries(safeguards).filter(([, names]) =>
    names.every((name) => name in (deployment.nodes[0]?.environment ?? {})),
  );

/** A node that restarts without one of its safeguards must reject the affected requests. */
export async function omitFlag(context: Context): Promise<void> {
  const { deployment, model, random } = context;
  const node = random.pick(deployment.nodes);
  const [safeguard, names] = random.pick(listSafeguards(context));
  context.describe(`${safeguard} on ${node.id}`);
  const { environment, http: url } = node;
  await waitForReplication(context);
  await node.kill();
  // A node without tenants does not start with rules that name one.
  const ruleNames = safeguard === 'auth' || safeguard === 'tenants' ? /^QUORATE_(?:ALERT|ARCHIVE_KEEP)/ : null;
  node.environment = Object.fromEntries(
    Object.entries(environment).filter(([name]) => !names.includes(name) && ruleNames?.test(name) !== true),
  );
  await deployment.launch([node]);
  const span = drawSpan(random, drawNewTrace(context));
  const request = { url, body: toExportRequest([span], deployment.nowMs), tenant: getTenant(span) };
  checkStatus(
    await deployment.request('/v1/traces', { ...request, client: 'writer' }),
    503,
    `an export without ${safeguard}`,
  );
  if (safeguard === 'auth' || safeguard === 'tenants') {
    const { traceId, tenant } = parseTraceKey(random.pick(model.listTraces()));
    checkStatus(
      await deployment.request(`/api/v1/traces/${traceId}`, { url, tenant }),
      503,
      `a lookup without ${safeguard}`,
    );
    const deletion = await deployment.request('/api/v1/deletions', { url, tenant, body: { traceId } });
    checkStatus(deletion, 503, `a deletion without ${safeguard}`);
  }
  await node.kill();
  node.environment = environment;
  await deployment.launch([node]);
  await waitForReplication(context);
  await waitForGateway(context);
}

/** Replaces the hash key with a rolling restart. A value under the old key must not count as a different value. */
export async function rotateKey(context: Context): Promise<void> {
  const { deployment, random } = context;
  const drawn = drawSpan(random, drawNewTrace(context));
  const span = { ...drawn, attributes: { invoice: drawn.marker, 'user.id': 'user-ada' } };
  const { tenant, traceId } = parseTraceKey(span.trace);
  context.describe(`after ${formatTrace(span.trace)}`);
  await send(context, [span], deployment.url);
  await waitForReplication(context);
  writeFileSync(join(deployment.directory, 'hash.key'), random.bytes(32).toString('hex'));
  context.hasRotatedKey = true;
  for (const { nodes } of deployment.cells) {
    let confirmation: string | undefined;
    for (const node of nodes) {
      await node.kill();
      if (confirmation === undefined) {
        await deployment.launch([node]);
        const body = toExportRequest([span], deployment.nowMs);
        await waitUntil(context, async () => {
          const response = await deployment.request('/v1/traces', { url: node.http, body, tenant, client: 'writer' });
          checkStatus(response, 503, 'an export with an unconfirmed key');
          confirmation = /--confirm-policy-change (\S+)/.exec(response.text)?.[1];
          return confirmation === undefined ? `the rejection names no flag: ${response.text}` : null;
        });
        await node.kill();
      }
      node.environment = { ...node.environment, QUORATE_CONFIRM_POLICY_CHANGE: confirmation ?? '' };
      await deployment.launch([node]);
    }
  }
  await waitForReplication(context);
  await waitForGateway(context);
  for (const where of ['user.id!=user-ada', `service:${span.service} -user.id=user-ada`]) {
    const request = { body: { where }, accept: 'application/x-ndjson', tenant };
    const response = await deployment.request('/api/v1/deletions/found', request);
    // A gateway refuses to delete on partial evidence, such as a log record that another cell cannot evaluate.
    if (response.status === 409 && deployment.cells.length > 1 && response.text.includes('in a different cell'))
      continue;
    check([200, 400].includes(response.status), `the preview of ${where} fails with ${formatResponse(response)}`);
    const lists = response.text.match(/"traceIds":\[[^\]]*/g) ?? [];
    check(!lists.join().includes(traceId), `${where} selects ${formatTrace(span.trace)}, which belongs to that user`);
  }
}

/** A new cell must get all deletions and holds before the gateway sends it any span. */
export async function addCell(context: Context): Promise<void> {
  const { configuration, deployment, model, random } = context;
  await deployment.addCell();
  // Backups are restored cell by cell.
  context.backup = null;
  await waitForGateway(context);
  const sendToDeletedTraces = (): Promise<void> =>
    send(
      context,
      [...model.deleted].map((trace) => drawSpan(random, trace)),
      deployment.url,
    );
  if (model.deleted.size > 0) context.cover('cell added after a deletion');
  await sendToDeletedTraces();
  // The gateway's own token cannot copy deletions and holds.
  if (configuration.hasAuth)
    checkSuccess(await deployment.run('cluster', 'sync-cells', '--url', deployment.url), 'cluster sync-cells');
  await waitUntil(context, async () => {
    const url = deployment.nodes.at(-1)?.http ?? '';
    for (const { tenant, traceId } of [...model.deleted].map(parseTraceKey)) {
      const { body } = await deployment.request('/api/v1/deletions/traces', { url, tenant });
      if (!body.includes(traceId, 0, 'hex')) return `the new cell lacks the deletion of ${formatTrace(traceId)}`;
    }
    return null;
  });
  await sendToDeletedTraces();
}
