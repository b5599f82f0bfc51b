/**
 * Recognizes names that were probably meant as a list or a pattern. Attribute keys, services and users are matched
 * literally, so such a name matches nothing, and no later error would reveal the mistake.
 */

export interface NameProblem {
  /** Completes a sentence that starts with the name. It never quotes the name. */
  readonly reason: string;
  /** Whether real names also have this form, in which case the problem never justifies more than a warning. */
  readonly isPlausible: boolean;
}

const implausibleForms: readonly (readonly [RegExp, string])[] = [
  [/[,;|\t\r\n\u3001\uFF0C\uFF1B]/, 'looks like a list'],
  [/\$\{|\$\(|\{\{/, 'contains a variable that was not expanded'],
  [/\*|^\^|.\$$|\\\.|\.\+|^\(\?/, 'looks like a pattern'],
  [/^["'`\u00AB\u2018-\u201F]|["`\u00BB\u201C-\u201F]$/, 'includes a quotation mark'],
  [/\s(?:#|\/\/)\s/, 'includes a comment'],
  [/^\s|\s$|[\p{Cc}\u00AD\u200B\u2060\uFEFF]/u, 'includes leading, trailing or invisible whitespace'],
];

const plausibleForms: readonly (readonly [RegExp, string])[] = [
  [/\s/, 'contains a space, which does not separate names'],
  [/[#$%&+<=>?[\\\]{}()"\p{Cf}\u2010-\u2015]|^[-.!~/]|[.:']$/u, 'contains punctuation that has no special meaning'],
  [/^(?:true|false|yes|no|on|off|none|null|all|[01])$/i, 'is not a keyword'],
];

const findEncodingProblem = (name: string): NameProblem | null =>
  name === name.normalize('NFKC') ? null : { reason: 'has full-width or decomposed characters', isPlausible: true };

/** Returns null for an ordinary attribute key or service name. */
export function findNameProblem(name: string): NameProblem | null {
  const form = [...implausibleForms, ...plausibleForms].find(([pattern]) => pattern.test(name));
  return form === undefined
    ? findEncodingProblem(name)
    : { reason: form[1], isPlausible: plausibleForms.includes(form) };
}

/**
 * Like `findNameProblem`, for the names that identity providers and CAs issue. These routinely contain punctuation, as
 * in `Domain Admins`, `auth0|42` and `cn=sre,ou=groups`.
 */
export function findIdentityProblem(name: string): NameProblem | null {
  if (/@.*[\s|].*@/.test(name)) return { reason: 'looks like a list', isPlausible: false };
  if (/^@[\w-]+\./.test(name)) return { reason: 'looks like a pattern', isPlausible: true };
  const problem = findNameProblem(name.replaceAll(/\||\\,|,(?=\s*\w+=)|\$$/g, '_'));
  return problem?.isPlausible === false ? problem : findEncodingProblem(name);
}
