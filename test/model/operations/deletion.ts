/**
 * Deletion operations. A deletion that reports success must leave no matching trace readable, and one that involves a
 * held trace must delete nothing. Any other failure is accepted only if the model explains why the deletion could not
 * examine all data.
 */
import { waitForGateway, waitForReplication } from '../checks.ts';
import { check, checkStatus, checkSuccess, type Context, formatResponse } from '../context.ts';
import { isRunning } from '../deployment.ts';
import { type Condition, conditions, drawSpan, formatTrace } from '../workload.ts';
import { drawNewTrace, holdsPath, listHoldable, send } from './traces.ts';

const deletionsPath = '/api/v1/deletions';
const formatTraces = (traceIds: readonly string[]): string => `[${traceIds.map(formatTrace).join(' ')}]`;

/** Returns the given traces that at least one cell has recorded as deleted. */
async function filterDeleted({ deployment }: Context, traceIds: readonly string[]): Promise<string[]> {
  const lists: Buffer[] = [];
  for (const cell of deployment.cells) {
    const response = await deployment.request(`${deletionsPath}/traces`, { url: deployment.getCellUrl(cell) });
    checkStatus(response, 200, 'the list of deleted traces');
    lists.push(response.body);
  }
  return traceIds.filter((traceId) => lists.some((list) => list.includes(traceId, 0, 'hex')));
}

/** Deletes a trace in any state. The ID of an expired trace must be accepted too, because backups can still contain it. */
export async function deleteById(context: Context, targetId?: string): Promise<void> {
  const { corruption, deployment, model, random } = context;
  const targets = [model.listTraces(), model.listTraces(({ state }) => state !== 'deleted'), [...model.holds]];
  const traceId = targetId ?? random.pick(random.pick(targets.filter(({ length }) => length > 0)));
  context.describe(formatTrace(traceId));
  const response = await deployment.request(deletionsPath, { body: { traceId } });
  if (model.holds.has(traceId)) {
    context.cover('deletion of a held trace');
    return checkStatus(response, 409, 'deletion of a held trace');
  }
  checkStatus(response, 200, 'deletion by ID');
  const { complete = true } = JSON.parse(response.text) as { complete?: boolean };
  check(complete || corruption !== null, `the deletion is incomplete for no reason: ${response.text}`);
  if (model.spans.some((span) => span.traceId === traceId && span.state === 'expired'))
    context.cover('deletion of an expired trace');
  model.delete([traceId]);
}

function drawCondition(context: Context): Condition {
  const { configuration, model, random } = context;
  const stored = model.spans.filter(({ state }) => state === 'stored');
  const sample = random.pick(stored.length > 0 ? stored : model.spans);
  const candidates = Object.values(conditions).map((build) => build(sample, configuration));
  const matching = candidates.filter(({ matches }) => stored.some(matches));
  return random.pick(matching.length > 0 && random.below(8) > 0 ? matching : candidates);
}

/** Returns the traces that a deletion would remove, and checks that each of them matches. */
async function previewDeletion(context: Context, { where, matches }: Condition): Promise<string[]> {
  const { deployment, model } = context;
  const response = await deployment.request(`${deletionsPath}/found`, {
    body: { where },
    accept: 'application/x-ndjson',
  });
  checkStatus(response, 200, `the preview of ${where}`);
  const lines = response.text.trim().split('\n');
  const previewedIds = lines.flatMap((line) => (JSON.parse(line) as { traceIds?: string[] }).traceIds ?? []);
  const matching = model.listTraces((span) => span.state !== 'deleted' && matches(span));
  const unexpectedIds = previewedIds.filter((traceId) => !matching.includes(traceId));
  check(
    unexpectedIds.length === 0,
    `${where} selects ${formatTraces(unexpectedIds)}, which are deleted or do not match`,
  );
  return previewedIds;
}

const toCommand = ({ deployment }: Context, { where }: Condition, count: number): string[] => [
  ...['trace', 'delete', '--url', deployment.url, '--where', where],
  ...(count === 0 ? [] : ['--confirm', String(count)]),
];

/** Runs `trace delete --where`, and applies its result to the model. */
async function confirmDeletion(context: Context, condition: Condition, previewedIds: readonly string[]): Promise<void> {
  const { configuration, corruption, deployment, model } = context;
  const result = await deployment.run(...toCommand(context, condition, previewedIds.length));
  context.describe(`selects ${formatTraces(previewedIds)}, exit code ${result.code}`);
  if (previewedIds.some((traceId) => model.holds.has(traceId))) {
    context.cover('deletion of a held trace');
    return check(result.code !== 0, `a deletion that includes a held trace reports success: ${result.output}`);
  }

  const required = model.spans.filter((span) => span.state === 'stored' && condition.matches(span));
  const missed = model.listTraces((span) => required.includes(span) && !previewedIds.includes(span.traceId));
  if (result.code === 0) {
    check(missed.length === 0, `the deletion misses ${formatTraces(missed)}, but exits with 0: ${result.output}`);
    if (required.some((span) => !span.isInLog)) context.cover('deletion finds an archived trace');
    return model.delete(previewedIds);
  }

  // In mode ap, a node that is down may have spans that no other node has.
  const mayLackSpans = configuration.mode === 'ap' && !deployment.nodes.every(isRunning);
  if (!condition.mayBeIncomplete && !mayLackSpans) {
    if (corruption === null) checkSuccess(result, `trace delete --where ${condition.where}`);
    const blocked = missed.filter((traceId) => corruption?.affects(traceId) !== true);
    check(blocked.length === 0, `a corrupt file blocks the deletion of ${formatTraces(blocked)}: ${result.output}`);
  }
  context.cover('deletion reports that it is incomplete');
  const recorded = await filterDeleted(context, previewedIds);
  check(recorded.length === previewedIds.length, `an incomplete deletion keeps traces that it found: ${result.output}`);
  model.delete(previewedIds);
}

export async function deleteByCondition(context: Context, condition = drawCondition(context)): Promise<void> {
  context.describe(condition.where);
  await confirmDeletion(context, condition, await previewDeletion(context, condition));
}

/** A hold in one cell protects the spans of the trace in all cells. */
export async function deleteHeldInOneCell(context: Context): Promise<void> {
  const { deployment, random } = context;
  const traceId = random.pick(listHoldable(context));
  // Try the last cell first: a gateway that wrongly deletes cell by cell has then deleted spans before it reaches the
  // hold.
  for (const { name } of deployment.cells.toReversed()) {
    const placed = await deployment.request(`${holdsPath}?cell=${name}`, { body: { traceId, ticket: 'case 3' } });
    if (placed.status === 404) continue;
    context.describe(`${formatTrace(traceId)} in cell ${name}`);
    checkStatus(placed, 200, 'hold');
    checkStatus(await deployment.request(deletionsPath, { body: { traceId } }), 409, 'deletion of a held trace');
    const recorded = await filterDeleted(context, [traceId]);
    check(
      recorded.length === 0,
      `the deletion was rejected, but another cell deleted the held ${formatTrace(traceId)}`,
    );
    const released = await deployment.request(`${holdsPath}/${traceId}?cell=${name}`, { method: 'DELETE' });
    return checkStatus(released, 200, 'release');
  }
  check(false, `no cell accepts a hold on ${formatTrace(traceId)}`);
}

/** A deletion must fail while a cell is down, and the same command must complete it afterward. */
export async function deleteDuringOutage(context: Context): Promise<void> {
  const { deployment, random } = context;
  const condition = drawCondition(context);
  const { name, nodes } = random.pick(deployment.cells.filter((cell) => cell.nodes.length === 1));
  context.describe(`${condition.where} without cell ${name}`);
  const previewedIds = await previewDeletion(context, condition);
  await Promise.all(nodes.map((node) => node.kill()));
  const body = { where: condition.where, confirm: previewedIds.length };
  const response = await deployment.request(deletionsPath, { body });
  const { complete = true } = JSON.parse(response.text) as { complete?: boolean };
  const claimsSuccess = [200, 404].includes(response.status) && complete;
  check(!claimsSuccess, `cell ${name} is down, but the deletion returns ${formatResponse(response)}`);
  await deployment.launch(nodes);
  await waitForGateway(context);
  await confirmDeletion(context, condition, previewedIds);
}

/** In mode ap, deletes a trace whose only copy is on a node that is down. */
export async function deleteUnreplicated(context: Context): Promise<void> {
  const { configuration, deployment, random } = context;
  const owner = random.pick(deployment.nodes);
  const others = deployment.nodes.filter((node) => node !== owner);
  const span = drawSpan(random, drawNewTrace(context));
  context.describe(`${formatTrace(span.traceId)} is only on ${owner.id}:`);
  await waitForReplication(context);
  await Promise.all(others.map((node) => node.kill()));
  await send(context, [span], owner.http);
  await owner.kill();
  await deployment.launch(others);
  await waitForReplication(context);
  if (random.below(2) === 0) await deleteById(context, span.traceId);
  else await deleteByCondition(context, conditions['user']?.(span, configuration));
  await deployment.launch([owner]);
  await waitForReplication(context);
}
