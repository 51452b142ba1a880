package main

import (
	"go/token"
	"go/types"
	"iter"
	"strings"
)

// publicPrefix replaces "pkg/" in the merged name of a public declaration. The capital letter exports it.
const publicPrefix = "Pkg/"

// merge copies the exported declarations of the packages into one package, under names such as
// "Pkg/core.State".
//
// The apidiff library follows an alias only within one package. Given the packages one by one, it would
// report a renamed type in every other package that uses the type, and it would not compare the fields
// and methods of a type that has moved to another package.
func merge(public []*types.Package) *types.Package {
	m := merger{
		into:   types.NewPackage("api", "api"),
		named:  map[*types.Named]*types.Named{},
		params: map[*types.TypeParam]*types.TypeParam{},
	}
	for _, p := range public {
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				m.into.Scope().Insert(m.copyObject(p.Scope().Lookup(name)))
			}
		}
	}
	return m.into
}

type merger struct {
	into   *types.Package
	named  map[*types.Named]*types.Named // the copy of each type
	params map[*types.TypeParam]*types.TypeParam
}

// mergedName returns an exported name only for what other modules can refer to. Other types may be
// renamed freely, and the library compares them by their structure.
func mergedName(object types.Object) string {
	folder, _ := folderOf(object.Pkg().Path())
	if isPublic(folder) && object.Exported() {
		folder = publicPrefix + strings.TrimPrefix(folder, "pkg/")
	}
	return folder + "." + object.Name()
}

func (m *merger) copyObject(object types.Object) types.Object {
	name := mergedName(object)
	copied := m.copyType(object.Type())
	switch object := object.(type) {
	case *types.Const:
		return types.NewConst(token.NoPos, m.into, name, copied, object.Val())
	case *types.Func:
		return types.NewFunc(token.NoPos, m.into, name, copied.(*types.Signature))
	case *types.TypeName:
		if object.IsAlias() {
			return types.NewTypeName(token.NoPos, m.into, name, copied)
		}
		return copied.(*types.Named).Obj()
	}
	return types.NewVar(token.NoPos, m.into, name, copied)
}

func (m *merger) copyType(t types.Type) types.Type {
	switch t := types.Unalias(t).(type) {
	case *types.Array:
		return types.NewArray(m.copyType(t.Elem()), t.Len())
	case *types.Chan:
		return types.NewChan(t.Dir(), m.copyType(t.Elem()))
	case *types.Map:
		return types.NewMap(m.copyType(t.Key()), m.copyType(t.Elem()))
	case *types.Pointer:
		return types.NewPointer(m.copyType(t.Elem()))
	case *types.Slice:
		return types.NewSlice(m.copyType(t.Elem()))
	case *types.Signature:
		return m.copySignature(t, nil, nil)
	case *types.Struct:
		return m.copyStruct(t)
	case *types.Interface:
		return m.copyInterface(t)
	case *types.Named:
		return m.copyNamed(t)
	case *types.TypeParam:
		return m.copyTypeParam(t)
	default:
		return t
	}
}

func (m *merger) copyStruct(t *types.Struct) types.Type {
	var fields []*types.Var
	var tags []string
	for i := range t.NumFields() {
		field := t.Field(i)
		fields = append(fields, types.NewField(token.NoPos, m.into, field.Name(), m.copyType(field.Type()), field.Embedded()))
		tags = append(tags, t.Tag(i))
	}
	return types.NewStruct(fields, tags)
}

// copyInterface copies the methods, including embedded ones. The library does not compare type sets.
func (m *merger) copyInterface(t *types.Interface) types.Type {
	if t.NumMethods() == 0 {
		return t
	}
	var methods []*types.Func
	for method := range t.Methods() {
		methods = append(methods, types.NewFunc(token.NoPos, m.into, method.Name(), m.copySignature(method.Signature(), nil, nil)))
	}
	return types.NewInterfaceType(methods, nil).Complete()
}

func (m *merger) copyNamed(t *types.Named) types.Type {
	if t.Origin() != t {
		var arguments []types.Type
		for argument := range t.TypeArgs().Types() {
			arguments = append(arguments, m.copyType(argument))
		}
		instance, _ := types.Instantiate(nil, m.copyNamed(t.Origin()), arguments, false) // only validation can fail
		return instance
	}
	if t.Obj().Pkg() == nil {
		return t // error or comparable
	}
	if _, isOurs := folderOf(t.Obj().Pkg().Path()); !isOurs {
		return t
	}
	if copied := m.named[t]; copied != nil {
		return copied
	}

	copied := types.NewNamed(types.NewTypeName(token.NoPos, m.into, mergedName(t.Obj()), nil), nil, nil)
	m.named[t] = copied // before its parts are copied, because they may refer to the type
	copied.SetTypeParams(m.copyTypeParams(t.TypeParams()))
	copied.SetUnderlying(m.copyType(t.Underlying()))
	for method := range t.Methods() {
		signature := method.Signature()
		receiverParams := m.copyTypeParams(signature.RecvTypeParams())
		receiver := types.NewParam(token.NoPos, m.into, "", m.copyType(signature.Recv().Type()))
		copied.AddMethod(types.NewFunc(token.NoPos, m.into, method.Name(), m.copySignature(signature, receiver, receiverParams)))
	}
	return copied
}

func (m *merger) copySignature(t *types.Signature, receiver *types.Var, receiverParams []*types.TypeParam) *types.Signature {
	return types.NewSignatureType(receiver, receiverParams, m.copyTypeParams(t.TypeParams()),
		m.copyTuple(t.Params().Variables()), m.copyTuple(t.Results().Variables()), t.Variadic())
}

func (m *merger) copyTuple(variables iter.Seq[*types.Var]) *types.Tuple {
	var copied []*types.Var
	for variable := range variables {
		copied = append(copied, types.NewParam(token.NoPos, m.into, "", m.copyType(variable.Type())))
	}
	return types.NewTuple(copied...)
}

func (m *merger) copyTypeParams(list *types.TypeParamList) []*types.TypeParam {
	var copied []*types.TypeParam
	for param := range list.TypeParams() {
		copied = append(copied, m.copyTypeParam(param))
	}
	return copied
}

func (m *merger) copyTypeParam(t *types.TypeParam) *types.TypeParam {
	if copied := m.params[t]; copied != nil {
		return copied
	}
	copied := types.NewTypeParam(types.NewTypeName(token.NoPos, m.into, t.Obj().Name(), nil), nil)
	m.params[t] = copied
	copied.SetConstraint(m.copyType(t.Constraint()))
	return copied
}
