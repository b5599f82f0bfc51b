/** Fetches the usage for the pages about agents. */
import type { UsageResponse } from '../../../src/common/api-types.ts';
import { logOnly, type QueryParameters } from '../../api.ts';
import { getLongJson, type MarkedBody, type QueryControl } from '../../long-query.ts';
import { addExpiredTime } from '../../shared/expired-time.ts';

export async function fetchUsage(
  parameters: QueryParameters,
  control: QueryControl,
  onPartial?: (response: MarkedBody<UsageResponse>) => void,
): Promise<MarkedBody<UsageResponse>> {
  const response = await getLongJson<UsageResponse>('/api/v1/usage', { ...parameters, ...logOnly }, control, onPartial);
  return addExpiredTime(response, parameters, control.signal);
}
