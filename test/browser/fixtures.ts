/** Setup and teardown steps that the browser tests share. */
import { expect } from 'vitest';
import { encodeSampleExport, type SampleSpans } from '../../src/cli/dev/sample/sample-traces.ts';
import type { TestNode } from '../api/test-node.ts';
import type { TestBrowser } from '../support/browser.ts';

/** Exports the spans over OTLP/HTTP, and asserts that the node acknowledged them. */
export async function exportSpans(url: string, spans: SampleSpans): Promise<void> {
  const headers = { 'content-type': 'application/x-protobuf' };
  const response = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: encodeSampleExport(spans) });
  expect(response.status).toBe(200);
}

/** Stops the browser and the node, and asserts that no page threw or logged an error. */
export async function tearDown(browser: TestBrowser, node: TestNode): Promise<void> {
  await browser.close();
  await node.stop();
  expect(browser.pageErrors).toEqual([]);
}

/** Removes the parameter that the UI adds to every URL. Its value depends on the machine. */
export const withoutTimeZone = (url: string | null): string =>
  (url ?? '').replace(/(?<=[?&])timeZone=[^&]*&?/, '').replace(/[?&]$/, '');
