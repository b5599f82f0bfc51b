/** Requests to the deletion routes of a real node. */
import { expect } from 'vitest';
import type { DeletionPreviewChunk, DeletionCoverage, DeletionGapReason } from '../../../src/common/api-types.ts';
import { tenantHeader } from '../../../src/common/tenants.ts';
import type { TestNode } from '../test-node.ts';

export function postJson(
  { url }: Pick<TestNode, 'url'>,
  path: string,
  body: unknown,
  accept = 'application/json',
  tenant: string | null = null,
): Promise<Response> {
  const headers = { 'content-type': 'application/json', accept, ...(tenant !== null && { [tenantHeader]: tenant }) };
  return fetch(url + path, { method: 'POST', headers, body: JSON.stringify(body) });
}

/** Returns the sorted IDs of the traces that a deletion would remove, and the coverage of the search. */
export async function previewDeletion(
  node: Pick<TestNode, 'url'>,
  body: object,
  { logSources = false, tenant = null }: { readonly logSources?: boolean; readonly tenant?: string | null } = {},
): Promise<DeletionCoverage & { traceIds: string[] }> {
  const response = await postJson(
    node,
    `/api/v1/deletions/found${logSources ? '?logSources=true' : ''}`,
    body,
    'application/x-ndjson',
    tenant,
  );
  const text = await response.text();
  expect(response.status, text).toBe(200);
  const lines = text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Partial<DeletionPreviewChunk>);
  const { complete, gaps } = lines.at(-1) as DeletionCoverage;
  return { traceIds: lines.flatMap(({ traceIds = [] }) => traceIds).toSorted(), complete, gaps };
}

/** Returns the distinct reasons why a matching trace may remain readable, sorted. */
export const listBlockingReasons = ({ gaps = [] }: Partial<DeletionCoverage>): DeletionGapReason[] =>
  [...new Set(gaps.filter((gap) => gap.mayRemainReadable).map(({ reason }) => reason))].toSorted();
