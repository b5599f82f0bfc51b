/** Separates one tenant's spans from those of other tenants, which archive files store together. */
import { splitByScope } from '../otlp/logs/scoped-spans.ts';
import { readTenant } from '../otlp/provenance.ts';
import { encodeResourceSpans } from '../otlp/regroup-spans.ts';

/** Returns the TracesData messages without the spans and log records of other tenants. Omits empty messages. */
export const selectTenantSpans = (messages: readonly Uint8Array[], tenant: string): Uint8Array[] =>
  messages.flatMap((message) => {
    const groups = [...splitByScope(message)];
    const ownGroups = groups.filter(({ scope }) => readTenant(scope) === tenant);
    if (ownGroups.length === 0) return [];
    return [
      ownGroups.length === groups.length
        ? message
        : Buffer.concat(ownGroups.map(({ scope, spans }) => encodeResourceSpans(scope, spans))),
    ];
  });
