/** The manual as a static site: its contents, links and search. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { renderMarkdown } from '../../packaging/manual/render-markdown.ts';
import { listPagePaths, renderSite } from '../../packaging/manual/render-site.ts';
import { internalPagePaths, manualIndexPath, parseManualIndex } from '../../src/common/manual-pages.ts';
import { createSearch } from '../../ui/manual/search-index.ts';

const root = join(import.meta.dirname, '../..');
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const findMatches = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), ([, match = '']) => match);

const { files, sections } = renderSite(root);
const pages = [...files].flatMap(([url, html]) => (url.endsWith('.html') ? { url, html: String(html) } : []));
const search = createSearch(sections);
/** Vite builds these, and test/browser/manual.test.ts loads them. */
const bundles = ['assets/manual.css', 'assets/manual.js'];

function isInSite(link: string, from = 'index.html'): boolean {
  const [path = '', anchor] = decodeURIComponent(link).split('#');
  const content = files.get(path === '' ? from : path);
  if (content === undefined) return bundles.includes(path);
  return anchor === undefined || content.includes(` id="${anchor}"`);
}

test('docs/README.md lists every page once, except those for contributors', () => {
  const listed = parseManualIndex(read(manualIndexPath)).flatMap(({ entries }) => entries.map(({ path }) => path));
  const paths = [manualIndexPath, ...internalPagePaths, ...listed.filter((path) => path.endsWith('.md'))];
  expect(paths.toSorted()).toEqual(listPagePaths(root));
});

test('every link, anchor and image resolves within the site', () => {
  const broken = pages.flatMap(({ url, html }) =>
    findMatches(html, /<(?!a id="web-ui-link"|a href="https:)\w+[^<>]* (?:href|src|action)="([^"]*)"/g)
      .filter((link) => !isInSite(link, url))
      .map((link) => `${url}: ${link}`),
  );
  expect(pages.length).toBeGreaterThan(listPagePaths(root).length);
  expect(broken).toEqual([]);
  expect(sections.filter(({ url }) => !isInSite(url))).toEqual([]);
});

test('no heading has the ID of an element of the layout', () => {
  const repeated = pages.flatMap(({ url, html }) =>
    findMatches(html.replaceAll(/<svg.*?<\/svg>/gs, ''), /<\w[^<>]* id="([^"]*)"/g)
      .filter((id, index, ids) => ids.indexOf(id) !== index)
      .map((id) => `${url}#${id}`),
  );
  expect(repeated).toEqual([]);
});

test('no page has inline styles or scripts, which the content security policy would block', () => {
  const inline = /<style|<script(?![^>]* src=)|<\w[^<>]* (?:style|on\w+)="/;
  expect(pages.filter(({ html }) => inline.test(html)).map(({ url }) => url)).toEqual([]);
});

test('the links from the web UI and the Prometheus alerts resolve', () => {
  const views = globSync('ui/**/*.tsx', { cwd: root }).map(read).join('');
  const fromUi = findMatches(views, /<ManualLink\s+page="([^"]*)"/g).map((page) => `${page}.html`);
  const fromAlerts = findMatches(read('cluster/prometheus/alerts.yaml'), /runbook_url: .*\}\}\/(.*)'/g);
  expect(Math.min(fromUi.length, fromAlerts.length)).toBeGreaterThan(4);
  expect([...fromUi, ...fromAlerts].filter((link) => !isInSite(link))).toEqual([]);
});

test('derives anchors as GitHub does', () => {
  const markdown = '# A\n## The `--auth` file\n## Q&A: [why](x.md)?\n## Größe_1\n## A';
  expect(findMatches(renderMarkdown(markdown, String).html, / id="([^"]*)"/g)).toEqual([
    'a',
    'the---auth-file',
    'qa-why',
    'größe_1',
    'a-1',
  ]);
});

test.each([
  ['legal hold', /^holds\.html$/],
  ['Legal Holds', /^holds\.html$/],
  ['legal ho', /^holds\.html$/],
  ['kuberentes', /^kubernetes\.html/],
  ['QuorateDiskLow', /^operations\.html#quoratedisklow$/],
  ['--scrub-rest-ms', /^(configuration|troubleshooting)\.html#/],
  ['disk full', /^troubleshooting\.html#/],
  ['replace a dead node', /^members\.html/],
  ['GDPR delete user', /^deletion\.html/],
  ['how much disk do I need', /^sizing\.html/],
  ['rotate token', /^security\.html#/],
  ['renew certificate', /^security\.html#renew/],
  ['upgrade from 1.0', /^upgrade\.html/],
  ['restore backup', /^backup\.html/],
  ['change retention', /^(retention|safety-policy)\.html/],
  ['set retention', /^retention\.html$/],
  ['how long are traces kept', /^retention\.html$/],
  ['grafana datasource', /^grafana\.html/],
  ['sampling', /^integrations\.html#/],
  ['ports firewall', /^deploy\.html#ports/],
  ['slack notification', /^alerts\.html#.*slack/],
  ['python', /^integrations\.html#python/],
  ['slowest traces', /^search\.html#.*slowest/],
])('a search for "%s" finds %s first', (query, url) => {
  expect(search(query)[0]?.section.url).toMatch(url);
});

test.each(['backup', 'upgrade', 'how much disk do I need'])('a search for "%s" ranks release notes last', (query) => {
  const kinds = search(query).map(({ section }) => Number(section.url.startsWith('changelog.html')));
  expect(kinds[0]).toBe(0);
  expect(kinds).toEqual(kinds.toSorted((a, b) => a - b));
});

test('ranks a release note after a guide that matches less well', () => {
  const hits = createSearch([
    { url: 'changelog.html', page: 'Changelog', heading: 'Holds', text: 'Holds are new.', isReleaseNote: true },
    { url: 'a.html#b', page: 'A', heading: 'B', text: 'A long text that mentions a hold once.', isReleaseNote: false },
  ])('hold');
  expect(hits.map(({ section }) => section.url)).toEqual(['a.html#b', 'changelog.html']);
});

test('marks the matching words in the excerpt', () => {
  const text = `${'Other words. '.repeat(50)}Holds outlive a threshold.`;
  const [hit] = createSearch([{ url: 'a.html', page: 'A', heading: 'A', text, isReleaseNote: false }])('hold');
  expect(hit?.excerpt).toEqual([expect.stringMatching(/^… .{20,100}$/), 'Holds', ' outlive a threshold.']);
});

test.each(['', '  ', '(*[\\', 'the', 'zzzzqqqq'])('a search for "%s" finds nothing', (query) => {
  expect(search(query)).toEqual([]);
});
