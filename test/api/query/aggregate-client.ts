/** Calls `GET /api/v1/aggregate`. */
import { expect, onTestFinished } from 'vitest';
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { type Limits, limits } from '../../../src/common/limits.ts';

export type AggregateParameters = Readonly<Record<string, string | number | readonly string[]>>;

export function requestAggregate(url: string, parameters: AggregateParameters): Promise<Response> {
  const query = new URLSearchParams();
  for (const [name, values] of Object.entries(parameters))
    for (const value of [values].flat()) query.append(name, String(value));
  return fetch(`${url}/api/v1/aggregate?${query.toString()}`);
}

export async function fetchAggregate(url: string, parameters: AggregateParameters): Promise<AggregateResponse> {
  const response = await requestAggregate(url, parameters);
  const body = await response.text();
  expect(response.status, body.slice(0, 300)).toBe(200);
  return JSON.parse(body) as AggregateResponse;
}

/** Changes a limit until the end of the test. */
export function overrideLimit(name: keyof Limits, value: number): void {
  const original = limits[name];
  Object.assign(limits, { [name]: value });
  onTestFinished(() => void Object.assign(limits, { [name]: original }));
}
