// Describes JSON schemas in Markdown.
import { code, linkTo, sentence, table } from './markdown.mjs';

const variantsOf = (schema) => schema.oneOf ?? schema.anyOf ?? schema.allOf ?? [];

/** A schema's type in a few words. A named type is a link to its heading. */
export function typeOf(schema) {
  if (schema.$ref) return linkTo(`${schema.$ref.split('/').at(-1)} type`).replace(' type]', ']');
  const values = schema.const === undefined ? schema.enum : [schema.const];
  if (values) return values.map((value) => code(JSON.stringify(value))).join(' or ');
  const variants = variantsOf(schema).map(typeOf);
  if (variants.length > 0) return [...new Set(variants)].join(schema.allOf ? ' and ' : ' or ');
  const types = [schema.type ?? 'any'].flat();
  return types.map((type) => withContents(type, schema)).join(' or ');
}

function withContents(type, { items, prefixItems, properties, additionalProperties }) {
  if (type === 'array' && prefixItems) return `(${prefixItems.map(typeOf).join(', ')})`;
  if (type === 'array' && items) return `list of ${typeOf(items)}`;
  if (type === 'object' && !properties && typeof additionalProperties === 'object')
    return `map of ${typeOf(additionalProperties)}`;
  return type;
}

/** A row for each field, also for those of nested objects that have no name of their own. */
function fieldRows(schema, prefix) {
  const own = Object.entries(schema.properties ?? {}).flatMap(([name, field]) => {
    const mark = schema.required?.includes(name) ? '' : '?';
    const row = [code(prefix + name + mark), typeOf(field), meaningOf(field)];
    return [row, ...fieldRows(field, `${prefix}${name}.`)];
  });
  const ofItems = schema.items ? fieldRows(schema.items, prefix.replace(/\.?$/, '[].')) : [];
  return [...own, ...ofItems, ...variantsOf(schema).flatMap((variant) => fieldRows(variant, prefix))];
}

/** A schema's description, followed by those of its variants. */
export function meaningOf(schema) {
  const described = variantsOf(schema).filter((variant) => variant.description);
  const notes = described.map((variant) => `${typeOf(variant)}: ${sentence(variant.description)}`);
  return [sentence(schema.description), ...notes].join(' ').trim();
}

export const fieldTable = (schema) => table(['field', 'type', 'meaning'], fieldRows(schema, ''));
