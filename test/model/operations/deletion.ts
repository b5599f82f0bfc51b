/**
 * Deletion operations. A deletion that reports success must leave no matching trace readable, and one that involves a
 * held trace must delete nothing. Any other failure is accepted only if the model explains why the deletion could not
 * examine all data. A deletion applies to one tenant, and the holds of other tenants do not prevent it.
 */
import { parseTraceKey, toTraceKey } from '../../support/trace-keys.ts';
import { waitForGateway, waitForReplication } from '../checks.ts';
import { check, checkStatus, checkSuccess, type Context, drawCaller, formatResponse } from '../context.ts';
import { isRunning } from '../deployment.ts';
import { type Condition, conditions, drawSpan, formatTrace, getTenant, type Span } from '../workload.ts';
import { drawNewTrace, holdsPath, listHoldable, send } from './traces.ts';

const deletionsPath = '/api/v1/deletions';
const formatTraces = (traces: readonly string[]): string => `[${traces.map(formatTrace).join(' ')}]`;

/** A condition that matches only in the tenant in which it is used. */
type TenantCondition = Condition & { readonly tenant: string };

function restrictToTenant(condition: Condition, sample: Span): TenantCondition {
  const tenant = getTenant(sample);
  return { ...condition, tenant, matches: (span) => getTenant(span) === tenant && condition.matches(span) };
}

/** Returns the given traces of the tenant that at least one cell has recorded as deleted. */
async function filterDeleted({ deployment }: Context, tenant: string, traces: readonly string[]): Promise<string[]> {
  const lists: Buffer[] = [];
  for (const cell of deployment.cells) {
    const response = await deployment.request(`${deletionsPath}/tombstones`, {
      url: deployment.getCellUrl(cell),
      tenant,
    });
    checkStatus(response, 200, 'the list of deleted traces');
    lists.push(response.body);
  }
  return traces.filter((trace) => lists.some((list) => list.includes(parseTraceKey(trace).traceId, 0, 'hex')));
}

function applyDeletion(context: Context, traces: readonly string[]): void {
  const { model } = context;
  const spared = traces
    .flatMap((trace) => model.listTracesWithSameId(trace))
    .filter((trace) => !model.deleted.has(trace));
  if (spared.length > 0) context.cover('deletion of a trace ID that another tenant uses');
  if (spared.some((trace) => model.holds.has(trace))) context.cover('deletion of a trace ID that another tenant holds');
  model.delete(traces);
}

/** Deletes a trace in any state. The ID of an expired trace must be accepted too, because backups can still contain it. */
export async function deleteById(context: Context, target?: string): Promise<void> {
  const { corruption, deployment, model, random } = context;
  const targets = [
    model.listTraces(),
    model.listTraces(({ state }) => state !== 'deleted'),
    [...model.holds],
    [...model.holds].flatMap((held) => model.listTracesWithSameId(held)),
  ];
  const trace = target ?? random.pick(random.pick(targets.filter(({ length }) => length > 0)));
  context.describe(formatTrace(trace));
  const { tenant, traceId } = parseTraceKey(trace);
  const response = await deployment.request(deletionsPath, { body: { traceId }, ...drawCaller(context, tenant) });
  if (model.holds.has(trace)) {
    context.cover('deletion of a held trace');
    return checkStatus(response, 409, 'deletion of a held trace');
  }
  checkStatus(response, 200, 'deletion by ID');
  const { complete = true } = JSON.parse(response.text) as { complete?: boolean };
  check(complete || corruption !== null, `the deletion is incomplete for no reason: ${response.text}`);
  if (model.spans.some((span) => span.trace === trace && span.state === 'expired'))
    context.cover('deletion of an expired trace');
  applyDeletion(context, [trace]);
}

function drawCondition(context: Context): TenantCondition {
  const { configuration, model, random } = context;
  const stored = model.spans.filter(({ state }) => state === 'stored');
  const sample = random.pick(stored.length > 0 ? stored : model.spans);
  const candidates = Object.values(conditions).map((build) => restrictToTenant(build(sample, configuration), sample));
  const matching = candidates.filter(({ matches }) => stored.some(matches));
  return random.pick(matching.length > 0 && random.below(8) > 0 ? matching : candidates);
}

/**
 * Returns the traces that a deletion would remove, and checks that each of them matches. Returns null if a gateway
 * refuses to join a hashed value with a log record in another cell, as docs/cells.md describes.
 */
async function previewDeletion(
  context: Context,
  { where, matches, tenant }: TenantCondition,
): Promise<string[] | null> {
  const { configuration, deployment, model } = context;
  const response = await deployment.request(`${deletionsPath}/found`, {
    body: { where },
    accept: 'application/x-ndjson',
    ...drawCaller(context, tenant),
  });
  const mayRefuse = deployment.cells.length > 1 && configuration.redactsAttributes && where.includes(' user.id=');
  if (mayRefuse && response.status === 409 && response.text.includes('in a different cell')) {
    context.cover('deletion is refused because of a record in another cell');
    return null;
  }
  checkStatus(response, 200, `the preview of ${where}`);
  const lines = response.text.trim().split('\n');
  const previewed = lines
    .flatMap((line) => (JSON.parse(line) as { traceIds?: string[] }).traceIds ?? [])
    .map((traceId) => toTraceKey({ tenant, traceId }));
  const matching = model.listTraces((span) => span.state !== 'deleted' && matches(span));
  const unexpected = previewed.filter((trace) => !matching.includes(trace));
  check(unexpected.length === 0, `${where} selects ${formatTraces(unexpected)}, which are deleted or do not match`);
  return previewed;
}

const toCommand = ({ deployment }: Context, { where }: Condition, count: number): string[] => [
  ...['trace', 'delete', '--url', deployment.url, '--where', where],
  ...(count === 0 ? [] : ['--confirm', String(count)]),
];

/** Runs `trace delete --where`, and applies its result to the model. */
async function confirmDeletion(
  context: Context,
  condition: TenantCondition,
  previewed: readonly string[],
): Promise<void> {
  const { configuration, corruption, deployment, model } = context;
  const result = await deployment.runInTenant(condition.tenant, ...toCommand(context, condition, previewed.length));
  context.describe(`selects ${formatTraces(previewed)}, exit code ${result.code}`);
  if (previewed.some((trace) => model.holds.has(trace))) {
    context.cover('deletion of a held trace');
    return check(result.code !== 0, `a deletion that includes a held trace reports success: ${result.output}`);
  }

  const required = model.spans.filter((span) => span.state === 'stored' && condition.matches(span));
  const missed = model.listTraces((span) => required.includes(span) && !previewed.includes(span.trace));
  if (result.code === 0) {
    check(missed.length === 0, `the deletion misses ${formatTraces(missed)}, but exits with 0: ${result.output}`);
    if (required.some((span) => !span.isInLog)) context.cover('deletion finds an archived trace');
    return applyDeletion(context, previewed);
  }

  // In mode ap, a node that is down may have spans that no other node has.
  const mayLackSpans = configuration.mode === 'ap' && !deployment.nodes.every(isRunning);
  const needsOldKey = context.hasRotatedKey && condition.where.includes('user.id');
  if (!condition.mayBeIncomplete && !mayLackSpans && !needsOldKey) {
    // An unsearched backup explains the exit code only if it is the sole reason, and never explains a missed trace.
    const needsBackup =
      result.output.includes('(backup-not-searched)') && [...context.backedUpSpans].some(({ isInLog }) => !isInLog);
    if (corruption === null && !needsBackup) checkSuccess(result, `trace delete --where ${condition.where}`);
    const blocked = missed.filter((trace) => corruption?.affects(trace) !== true);
    check(blocked.length === 0, `the incomplete deletion misses ${formatTraces(blocked)}: ${result.output}`);
  }
  context.cover('deletion reports that it is incomplete');
  const recorded = await filterDeleted(context, condition.tenant, previewed);
  check(recorded.length === previewed.length, `an incomplete deletion keeps traces that it found: ${result.output}`);
  applyDeletion(context, previewed);
}

export async function deleteByCondition(context: Context, condition = drawCondition(context)): Promise<void> {
  context.describe(`${condition.where} in ${condition.tenant}`);
  const previewed = await previewDeletion(context, condition);
  if (previewed !== null) await confirmDeletion(context, condition, previewed);
}

/** A hold in one cell protects the spans of the trace in all cells. */
export async function deleteHeldInOneCell(context: Context): Promise<void> {
  const { deployment, random } = context;
  const trace = random.pick(listHoldable(context));
  const { tenant, traceId } = parseTraceKey(trace);
  // Try the last cell first: a gateway that wrongly deletes cell by cell has then deleted spans before it reaches the
  // hold.
  for (const { name } of deployment.cells.toReversed()) {
    const placed = await deployment.request(`${holdsPath}?cell=${name}`, {
      body: { traceId, ticket: 'case 3' },
      tenant,
    });
    if (placed.status === 404) continue;
    context.describe(`${formatTrace(trace)} in cell ${name}`);
    checkStatus(placed, 200, 'hold');
    checkStatus(
      await deployment.request(deletionsPath, { body: { traceId }, tenant }),
      409,
      'deletion of a held trace',
    );
    const recorded = await filterDeleted(context, tenant, [trace]);
    check(recorded.length === 0, `the deletion was rejected, but another cell deleted the held ${formatTrace(trace)}`);
    const released = await deployment.request(`${holdsPath}/${traceId}?cell=${name}`, { method: 'DELETE', tenant });
    return checkStatus(released, 200, 'release');
  }
  check(false, `no cell accepts a hold on ${formatTrace(trace)}`);
}

/** A deletion must fail while a cell is down, and the same command must complete it afterward. */
export async function deleteDuringOutage(context: Context): Promise<void> {
  const { deployment, random } = context;
  const condition = drawCondition(context);
  const { name, nodes } = random.pick(deployment.cells.filter((cell) => cell.nodes.length === 1));
  context.describe(`${condition.where} in ${condition.tenant} without cell ${name}`);
  const previewed = await previewDeletion(context, condition);
  if (previewed === null) return;
  await Promise.all(nodes.map((node) => node.kill()));
  const body = { where: condition.where, confirm: previewed.length };
  const response = await deployment.request(deletionsPath, { body, tenant: condition.tenant });
  const { complete = true } = JSON.parse(response.text) as { complete?: boolean };
  const claimsSuccess = [200, 404].includes(response.status) && complete;
  check(!claimsSuccess, `cell ${name} is down, but the deletion returns ${formatResponse(response)}`);
  await deployment.launch(nodes);
  await waitForGateway(context);
  await confirmDeletion(context, condition, previewed);
}

/** In mode ap, deletes a trace whose only copy is on a node that is down. */
export async function deleteUnreplicated(context: Context): Promise<void> {
  const { configuration, deployment, random } = context;
  const owner = random.pick(deployment.nodes);
  const others = deployment.nodes.filter((node) => node !== owner);
  const span = drawSpan(random, drawNewTrace(context));
  context.describe(`${formatTrace(span.trace)} is only on ${owner.id}:`);
  await waitForReplication(context);
  await Promise.all(others.map((node) => node.kill()));
  await send(context, [span], owner.http);
  await owner.kill();
  await deployment.launch(others);
  await waitForReplication(context);
  const condition = conditions['user']?.(span, configuration);
  if (condition === undefined || random.below(2) === 0) await deleteById(context, span.trace);
  else await deleteByCondition(context, restrictToTenant(condition, span));
  await deployment.launch([owner]);
  await waitForReplication(context);
}
