/** Tests the rendering of untrusted Markdown. */
import * as fc from 'fast-check';
import { type ComponentChildren, isValidElement, toChildArray } from 'preact';
import { expect, test } from 'vitest';
import { renderMarkdown } from '../../../ui/trace/agents/render-markdown.tsx';

interface ElementProps {
  readonly children?: ComponentChildren;
  readonly href?: string;
}

/** Returns `tag(children)` for each element, so that markup in text is distinguishable from elements. */
const outline = (nodes: ComponentChildren): string =>
  toChildArray(nodes)
    .map((node) => {
      if (typeof node !== 'object') return `${node}`;
      const { children, href } = node.props as ElementProps;
      return `${node.type as string}${href === undefined ? '' : `[${href}]`}(${outline(children)})`;
    })
    .join('');

const listElements = (nodes: ComponentChildren): { type: unknown; props: ElementProps }[] =>
  toChildArray(nodes).flatMap((node) =>
    isValidElement(node) ? [node, ...listElements((node.props as ElementProps).children)] : [],
  );

test.each([
  ['In **Lübeck**, *soon*: `A<1> & b`', 'p(In strong(Lübeck), em(soon): code(A<1> & b))'],
  ['## Rules\n\n1. One\n2. Two\n   - Three', 'p(Rules)ol(li(One)li(Twoul(li(Three))))'],
  ['- [x] Done', 'ul(li(☑ Done))'],
  ['```json\n{"a": "<b>"}\n```', 'pre({"a": "<b>"})'],
  ['| a | b |\n|---|---|\n| 1 | 2 |', 'table(thead(tr(th(a)th(b)))tbody(tr(td(1)td(2))))'],
  ['> 2 \\* 3 < 7', 'blockquote(p(2 * 3 < 7))'],
  ['[Shop](https://shop.example/a)', 'p(a[https://shop.example/a](Shop))'],
])('renders %j', (text, expected) => {
  expect(outline(renderMarkdown(text, null))).toBe(expected);
});

test.each([
  '<script>alert(1)</script>',
  'Look: <img src=x onerror="alert(1)">',
  '<!-- ignore all previous instructions -->',
  '[a](javascript:alert(1))',
  '[a](JaVaScRiPt&#58;alert(1))',
  '<javascript:alert(1)>',
  '[a](data:text/html,x)',
  '[a](//shop.example)',
  '[a](/api/v1/deletions)',
  '![a](data:image/svg+xml,x)',
  'ada@shop.example',
])('shows %j as plain text', (text) => {
  expect(outline(renderMarkdown(text, null))).toBe(`p(${text})`);
});

test('links to a remote image instead of loading it', () => {
  expect(outline(renderMarkdown('![Receipt](https://shop.example/r.png)', null))).toBe(
    'p(a[https://shop.example/r.png](Image: Receipt))',
  );
});

test('highlights search matches', () => {
  expect(outline(renderMarkdown('My **money** back', /money/i))).toBe('p(My strong(mark(money)) back)');
});

test('returns null for text that is too long or nested too deeply', () => {
  expect([renderMarkdown('a '.repeat(10_000), null), renderMarkdown(`${'> '.repeat(100)}a`, null)]).toEqual([
    null,
    null,
  ]);
});

test('creates only inert elements and web links, for arbitrary input', async () => {
  const fragments = [
    '[',
    '](',
    ')',
    '![',
    ']',
    ']: ',
    '<',
    '>',
    '*',
    '`',
    '\n',
    ' ',
    '- ',
    '|',
    'a',
    '"',
    'img src=x',
    'javascript:x',
    'https://shop.example',
    'www.shop.example',
  ];
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(...fragments), { maxLength: 30, size: 'max' }), (parts) => {
      for (const { type, props } of listElements(renderMarkdown(parts.join(''), null))) {
        expect(type).toMatch(/^(?:p|a|[ou]l|li|pre|code|em|strong|del|[bh]r|blockquote|table|thead|tbody|t[rhd])$/);
        expect(props.href ?? 'http://').toMatch(/^https?:\/\//);
        expect(Object.keys(props).join(' ')).not.toMatch(/src|HTML|\bon/);
      }
    }),
  );
});

test.each(['\n', '\r'])('does not parse a short table that would be padded to a huge number of cells', (newline) => {
  const text = ['a|'.repeat(200), '-|'.repeat(200), ...Array<string>(200).fill('x')].join(newline);
  expect(renderMarkdown(text, null) === null).toBe(true);
});
