// Compares the declarations in ./old and ./new, which `check-api` prepares. Each export must remain assignable to its old type.
// Assignability permits dropping a parameter or an optional property, so removals are checked separately.
import console from "node:console";
import fs from "node:fs";
import path from "node:path";
import process from "node:process";
import ts from "typescript";

const { factory, SymbolFlags } = ts;
const readJson = (file) => JSON.parse(fs.readFileSync(file, "utf8"));
const { options } = ts.convertCompilerOptionsFromJson(readJson("new/tsconfig.json").compilerOptions, "new");

function report(name, problem) {
  console.error(`error: ${name} ${problem}`);
  process.exitCode = 1;
}

/** Lists the exports of all entry points. */
function listExports(version) {
  return Object.entries(readJson(`${version}/package.json`).exports).flatMap(([entry, { types }]) => {
    const file = path.resolve(version, types);
    const program = ts.createProgram([file], { ...options, noLib: true, types: [] });
    const checker = program.getTypeChecker();
    return checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file))).map((symbol) => {
      const { flags, declarations } = symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
      const [node] = declarations;
      return {
        entry,
        name: symbol.name,
        reference: `import(${JSON.stringify(file.replace(/\.d\.ts$/, ".js"))}).${symbol.name}`,
        typeParameters: node.typeParameters ?? [],
        isType: flags & SymbolFlags.Type,
        isValue: flags & SymbolFlags.Value && !symbol.declarations.some(ts.isTypeOnlyImportOrExportDeclaration),
        isClass: ts.isClassDeclaration(node),
        isUnion: ts.isTypeAliasDeclaration(node) && ts.isUnionTypeNode(node.type),
      };
    });
  });
}

const oldExports = listExports("old");
const newExports = listExports("new");

/** Returns the public members. Methods become properties, because the compiler compares methods bivariantly. */
function strictMembers(members) {
  const visible = members.filter(
    (member) => !(ts.getCombinedModifierFlags(member) & ts.ModifierFlags.NonPublicAccessibilityModifier),
  );
  const methods = visible.filter((member) => ts.isMethodDeclaration(member) || ts.isMethodSignature(member));
  return visible.flatMap((member) => {
    if (member.name && ts.isPrivateIdentifier(member.name)) return [];
    if (!methods.includes(member)) return member;
    const overloads = methods.filter(({ name }) => name.getText() === member.name.getText());
    if (member !== overloads[0]) return [];
    const types = overloads.map((it) => factory.createFunctionTypeNode(it.typeParameters, it.parameters, it.type));
    const create = ts.isMethodSignature(member) ? factory.createPropertySignature : factory.createPropertyDeclaration;
    return create(member.modifiers, member.name, member.questionToken, factory.createIntersectionTypeNode(types));
  });
}

function rewrite(original) {
  const node = ts.visitEachChild(original, rewrite, undefined);
  if (ts.isClassDeclaration(node) || ts.isInterfaceDeclaration(node)) {
    const update = ts.isClassDeclaration(node) ? factory.updateClassDeclaration : factory.updateInterfaceDeclaration;
    return update(node, node.modifiers, node.name, node.typeParameters, node.heritageClauses, strictMembers(node.members));
  }
  // Signatures in both versions refer to the new classes and unions, so that these types can gain members.
  const target = ts.isTypeReferenceNode(node) && newExports.find(({ name }) => name === node.typeName.text);
  return target?.isClass || target?.isUnion ? factory.createTypeReferenceNode(target.reference, node.typeArguments) : node;
}

for (const file of ts.sys.readDirectory(".", [".d.ts"], [], ["old", "new"])) {
  const source = ts.createSourceFile(file, fs.readFileSync(file, "utf8"), options.target, true);
  fs.writeFileSync(file, ts.createPrinter().printFile(rewrite(source)));
}

const pairs = [];
for (const old of oldExports) {
  const current = newExports.find(({ entry, name }) => entry === old.entry && name === old.name);
  if (!current || (old.isValue && !current.isValue)) {
    report(old.name, `is no longer exported from "${old.entry}"${current ? " as a value" : ""}`);
    continue;
  }
  if (old.isValue) pairs.push({ ...old, types: `typeof ${old.reference}, typeof ${current.reference}` });
  if (!old.isType) continue;
  // A generic type is instantiated with and without its optional type arguments.
  const required = old.typeParameters.filter((parameter) => !parameter.default);
  for (const parameters of [old.typeParameters, required]) {
    const markers = parameters.length > 0 ? `<${parameters.map(({ name }) => `{ ${name.text}: true }`)}>` : "";
    pairs.push({ ...old, isValue: false, types: `${old.reference}${markers}, ${current.reference}${markers}` });
    if (required.length === old.typeParameters.length) break;
  }
}
fs.writeFileSync("pairs.ts", pairs.map(({ types }, index) => `export type Pair${index} = [${types}];\n`).join(""));
const program = ts.createProgram(["pairs.ts"], options);
const checker = program.getTypeChecker();
const source = program.getSourceFile("pairs.ts");
for (const { messageText } of program.getSemanticDiagnostics(source)) {
  report("an old type no longer compiles:", ts.flattenDiagnosticMessageText(messageText, "\n"));
}

const { getTypeOfSymbol: typeOf, isTypeAssignableTo: isAssignable } = checker;
const isOld = (node) => node && path.relative(".", node.getSourceFile().fileName).startsWith("old/");
const signatures = (type) => [...type.getCallSignatures(), ...type.getConstructSignatures()];

/** Tests assignability. Overloads are matched one by one, in order, because the compiler would erase their type parameters. */
function canReplace(current, old) {
  const overloads = (type) => (type.isIntersection() && signatures(type).length > 1 ? [...type.types] : [type]);
  const unmatched = overloads(old);
  for (const overload of overloads(current)) {
    if (unmatched.length > 0 && isAssignable(overload, unmatched[0])) unmatched.shift();
  }
  return unmatched.length === 0;
}

/** Reports removed properties and parameters, recursively. With `checkTypes`, also compares the type of each property. */
function compareMembers(name, oldType, newType, checkTypes = false, seen = new Set()) {
  const [old, current] = [oldType.getNonNullableType(), newType.getNonNullableType()];
  if (seen.has(old)) return;
  seen.add(old);
  for (const property of old.getProperties().filter(({ declarations }) => isOld(declarations?.[0]))) {
    const member = `${name}.${checker.symbolToString(property)}`;
    const match = current.getProperties().find(({ escapedName }) => escapedName === property.escapedName);
    if (!match) report(member, "was removed");
    else if (checkTypes && !canReplace(typeOf(match), typeOf(property))) report(member, "has an incompatible type");
    else compareMembers(member, typeOf(property), typeOf(match), false, seen);
  }
  for (const { declaration, parameters } of signatures(old).filter(({ declaration }) => isOld(declaration))) {
    const matches = signatures(current).filter((signature) => signature.parameters.length >= parameters.length);
    if (matches.length === 0) report(name, `no longer takes ${parameters.length} parameters`);
    if (matches.length !== 1 || signatures(old).length !== 1) continue;
    for (const [index, parameter] of parameters.entries()) {
      const types = [typeOf(parameter), typeOf(matches[0].parameters[index])];
      const label = `${name}(${parameter.name})`;
      // The compiler compares constructors bivariantly too.
      if (ts.isConstructorDeclaration(declaration) && !isAssignable(...types)) report(label, "has an incompatible type");
      compareMembers(label, ...types, false, seen);
    }
  }
}

for (const [index, { name, isValue, isClass, isUnion }] of pairs.entries()) {
  const [old, current] = source.statements[index].type.elements.map((node) => checker.getTypeFromTypeNode(node));
  compareMembers(name, old, current, isClass);
  // Other types can be inputs or outputs. The signatures that use them check the right direction.
  const isCompatible = isUnion ? isAssignable(old, current) : !(isValue || isClass) || isAssignable(current, old);
  if (!isCompatible) report(name, "is incompatible with its old type");
}
