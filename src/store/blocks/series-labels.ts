/** The labels of a series, and the byte that packs all of them except the tenant, service and operation. */
import { defaultTenant } from '../../common/tenants.ts';
import { rootBit, statusBit } from './summary-constants.ts';

/** The labels that all spans of a series share. */
export interface SeriesLabels {
  /** Undefined for the default tenant. */
  readonly tenant?: string | undefined;
  readonly service: string;
  readonly operation: string;
  /**
   * Whether `operation` is only a prefix of the span name. If that prefix is empty, the spans may have any operation.
   */
  readonly isTruncated: boolean;
  /** The OTLP SpanKind. Unknown kinds map to 7. */
  readonly kind: number;
  /** The OTLP status code. Unknown codes map to 3. */
  readonly status: number;
  readonly isRoot: boolean;
}

/** The bit position of each label. `overflow` exists only in format 2 (see `RollupLabels.isOverflow`). */
export const labelBits = { kind: 0, status: statusBit, root: rootBit, truncated: 6, overflow: 7 } as const;

export const decodeLabelBits = (bits: number): Omit<SeriesLabels, 'service' | 'operation'> => ({
  isTruncated: ((bits >>> labelBits.truncated) & 1) === 1,
  kind: (bits >>> labelBits.kind) & 7,
  status: (bits >>> labelBits.status) & 3,
  isRoot: ((bits >>> labelBits.root) & 1) === 1,
});

/**
 * Summaries and rollups store the tenant in the service name, as: separator, tenant, separator, service. The default
 * tenant's services have no such prefix, unless their name starts with the separator.
 */
const separator = '\u0001';

const needsTenantPrefix = (tenant: string, service: string): boolean =>
  tenant !== defaultTenant || service.startsWith(separator);

export const toStoredService = ({ tenant = defaultTenant, service }: ServiceLabels): string =>
  needsTenantPrefix(tenant, service) ? `${separator}${tenant}${separator}${service}` : service;

/** Like `toStoredService`, for a name that may not be valid UTF-8. Returns null if the name is stored as it is. */
export const encodeStoredService = (tenant: string, service: Uint8Array): Uint8Array | null =>
  needsTenantPrefix(tenant, String.fromCharCode(service[0] ?? 0))
    ? Buffer.concat([Buffer.from(`${separator}${tenant}${separator}`), service])
    : null;

export function parseStoredService(name: string): ServiceLabels {
  const end = name.startsWith(separator) ? name.indexOf(separator, 1) : -1;
  if (end < 0) return { tenant: undefined, service: name };
  return { tenant: toTenantLabel(name.slice(1, end)), service: name.slice(end + 1) };
}

export const toTenantLabel = (tenant: string): SeriesLabels['tenant'] =>
  tenant === defaultTenant ? undefined : tenant;

type ServiceLabels = Pick<SeriesLabels, 'tenant' | 'service'>;
