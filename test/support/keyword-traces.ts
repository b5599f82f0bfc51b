/** Sends, deletes and looks up traces that are identified by a keyword, which `findStoredKeywords` can search for. */
import { hash } from 'node:crypto';
import { expect } from 'vitest';
import { createKeywordExport } from './keyword-export.ts';

export const toKeywordTraceId = (keyword: string): string => hash('md5', keyword);

export async function sendKeywordTrace(url: string, keyword: string, extraHeaders = {}): Promise<void> {
  const headers = { 'content-type': 'application/x-protobuf', ...extraHeaders };
  const body = new Uint8Array(createKeywordExport(toKeywordTraceId(keyword), keyword));
  expect((await fetch(`${url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
}

export async function deleteKeywordTrace(url: string, keyword: string, extraHeaders = {}): Promise<void> {
  const headers = { 'content-type': 'application/json', 'x-scope-orgid': 'default', ...extraHeaders };
  const body = JSON.stringify({ traceId: toKeywordTraceId(keyword) });
  expect((await fetch(`${url}/api/v1/deletions`, { method: 'POST', headers, body })).status).toBe(200);
}

/** Returns the keywords whose traces the node returns. */
export async function findKeywordTraces(url: string, keywords: readonly string[]): Promise<string[]> {
  const responses = await Promise.all(keywords.map((word) => fetch(`${url}/api/v1/traces/${toKeywordTraceId(word)}`)));
  return keywords.filter((_, index) => responses[index]?.status === 200);
}
