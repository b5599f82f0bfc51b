/**
 * The `--team-settings` file, and the route that serves it. Every reader receives the top-level settings, but a
 * tenant's section only if the request selects that tenant.
 */
import type { FastifyInstance } from 'fastify';
import type { TeamChart, TeamSettings } from '../../common/api-types.ts';
import { isLogUrlTemplate, logPlaceholders } from '../../common/log-link.ts';
import { findNearestName } from '../../common/nearest-name.ts';
import { anyTenant, defaultTenants, invalidTenantNameMessage, isTenantName } from '../../common/tenants.ts';
import { expectList, expectObject, parseJsonFile, type WarnAtPath } from '../../config/json-file.ts';
import { ConfigError, type Warn } from '../../config/settings.ts';
import type { Clock } from '../../platform/clock.ts';
import { parseQuery, QueryError } from '../../query/language/parse-query.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { WatchedFile, type WatchedFileOptions } from '../watched-file.ts';

/** Returns the settings for a request that selects these tenants. */
export type TeamSettingsLookup = (tenants: ReadonlySet<string>) => TeamSettings;

const getEmptySettings: TeamSettingsLookup = () => ({ logUrlTemplate: null, searches: [] });
const sectionKeys = ['logUrlTemplate', 'searches', 'charts'];

export async function teamSettingsRoutes(
  server: FastifyInstance,
  {
    clock,
    getTeamSettings = getEmptySettings,
  }: { readonly clock: Clock; readonly getTeamSettings?: TeamSettingsLookup | undefined },
): Promise<void> {
  createRouter(server, clock)(routes.getTeamSettings, async ({ principal }) =>
    getTeamSettings(principal.tenants ?? defaultTenants),
  );
}

export async function openTeamSettings(
  path: string,
  options: Pick<WatchedFileOptions, 'clock' | 'logger' | 'metrics'>,
): Promise<{ readonly lookup: TeamSettingsLookup; readonly file: WatchedFile }> {
  let lookup = getEmptySettings;
  const load = (content: string, warn: Warn): void => {
    lookup = parseTeamSettings(content, warn);
  };
  const file = await WatchedFile.open(path, { ...options, flag: 'team-settings', load });
  return { lookup: (tenants) => lookup(tenants), file };
}

/** Throws ConfigError. */
export const parseTeamSettings = (text: string, warn?: Warn): TeamSettingsLookup =>
  parseJsonFile(text, decodeFile, { warn, uniqueKeys: /./ });

function decodeFile(value: unknown, warn: WarnAtPath): TeamSettingsLookup {
  const file = expectObject(value, 'the top level', [...sectionKeys, 'tenants']);
  const common = decodeSection(file, '', warn);
  const sectionsByTenant = new Map<string, TeamSettings>();
  for (const [index, item] of expectList(file['tenants'] ?? [], 'tenants').entries()) {
    const path = `tenants[${index}]`;
    const { name, ...section } = expectObject(item, path, ['name', ...sectionKeys]);
    if (!isTenantName(name)) throw new ConfigError(`${path}.name ${invalidTenantNameMessage}`);
    if (sectionsByTenant.has(name)) throw new ConfigError(`${path}.name repeats an earlier tenant: merge the entries`);
    sectionsByTenant.set(name, decodeSection(section, `${path}.`, warn));
  }
  return (tenants) => {
    const coversAll = tenants.has(anyTenant);
    const sections = [...(coversAll ? sectionsByTenant.keys() : tenants)].flatMap(
      (tenant) => sectionsByTenant.get(tenant) ?? [],
    );
    const charts = [common, ...sections].flatMap((section) => section.charts ?? []);
    return {
      // With several tenants, one tenant's log server would receive the trace IDs of the others.
      logUrlTemplate: (tenants.size === 1 && !coversAll ? sections[0]?.logUrlTemplate : null) ?? common.logUrlTemplate,
      searches: [common, ...sections].flatMap(({ searches }) => searches),
      ...(charts.length > 0 && { charts }),
    };
  };
}

function decodeSection(
  { logUrlTemplate, searches, charts }: Record<string, unknown>,
  prefix: string,
  warn: WarnAtPath,
): TeamSettings {
  return {
    logUrlTemplate:
      (logUrlTemplate ?? '') === '' ? null : decodeTemplate(logUrlTemplate, `${prefix}logUrlTemplate`, warn),
    searches: expectList(searches ?? [], `${prefix}searches`).map((item, index) =>
      decodeSearch(item, `${prefix}searches[${index}]`),
    ),
    charts: expectList(charts ?? [], `${prefix}charts`).map((item, index) =>
      decodeChart(item, `${prefix}charts[${index}]`),
    ),
  };
}

function decodeTemplate(value: unknown, path: string, warn: WarnAtPath): string {
  const template = expectText(value, path);
  if (!isLogUrlTemplate(template))
    throw new ConfigError(`${path} must start with https:// or http:// and a host name without placeholders`);
  const { username, password } = new URL(template);
  if (username !== '' || password !== '')
    throw new ConfigError(`${path} must not contain credentials, because every reader receives it`);
  for (const [, name = ''] of template.matchAll(/\{([\w.-]+)\}/g)) {
    if (logPlaceholders.some((placeholder) => placeholder === name)) continue;
    const nearest = findNearestName(name, logPlaceholders);
    warn(path, `has the unknown placeholder {${name}}: use {${nearest ?? logPlaceholders.join('}, {')}}`);
  }
  return template;
}

function decodeSearch(value: unknown, path: string): TeamSettings['searches'][number] {
  const search = expectObject(value, path, ['name', 'query']);
  const name = expectText(search['name'], `${path}.name`);
  const query = expectText(search['query'], `${path}.query`);
  checkQuery(query, `${path}.query`);
  return { name, query };
}

/** Keeps only the parameters of the link, so that a chart can lead neither to another site nor to another tenant. */
function decodeChart(value: unknown, path: string): TeamChart {
  const chart = expectObject(value, path, ['name', 'url']);
  const name = expectText(chart['name'], `${path}.name`);
  const url = URL.parse(expectText(chart['url'], `${path}.url`), 'http://node');
  if (url?.pathname.endsWith('/ui/explore') !== true)
    throw new ConfigError(`${path}.url must be a link to the Explore page, such as /ui/explore?measure=p99`);
  checkQuery(url.searchParams.get('q') ?? '', `${path}.url`);
  for (const parameter of ['tenant', 'consistency']) url.searchParams.delete(parameter);
  return { name, parameters: url.searchParams.toString() };
}

function checkQuery(query: string, path: string): void {
  try {
    parseQuery(query);
  } catch (error) {
    throw error instanceof QueryError ? new ConfigError(`${path} is invalid: ${error.message}`) : error;
  }
}

function expectText(value: unknown, path: string): string {
  if (typeof value !== 'string' || value.trim() === '') throw new ConfigError(`${path} must be a non-empty string`);
  return value.trim();
}
