/** Nodes and gateways each supply their own call rows, and build the service map from them in the same way. */
import type { CallRows } from '../query/service-map/call-rows.ts';
import { buildServiceMap, type Neighborhood, type ServiceMapResult } from '../query/service-map/service-map-builder.ts';
import type { AggregationResult } from './views/consistency.ts';

export async function toServiceMap(
  rows: Promise<AggregationResult<CallRows>>,
  neighborhood: Neighborhood,
): Promise<AggregationResult<ServiceMapResult>> {
  const { result, ...freshness } = await rows;
  return { result: buildServiceMap(result, neighborhood), ...freshness };
}
