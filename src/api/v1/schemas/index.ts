/**
 * The response schemas of /api/v1. Each export becomes a component of the OpenAPI document. Servers never validate
 * responses, and load this module only to build that document. Import it with `import type` elsewhere.
 */
export * from './agents.ts';
export * from './aggregate.ts';
export * from './alert-history.ts';
export * from './alerts.ts';
export * from './archive.ts';
export * from './backups.ts';
export * from './cells.ts';
export * from './cluster.ts';
export * from './deletions.ts';
export * from './errors.ts';
export * from './otlp.ts';
export * from './query-lines.ts';
export * from './statistics.ts';
export * from './team-settings.ts';
export * from './tenants.ts';
export * from './traces.ts';
