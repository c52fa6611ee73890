using System;
using System.IO;
using System.Linq;
using Microsoft.Build.Framework;
using Microsoft.Build.Utilities;
using Mono.Cecil;
using Mono.Cecil.Cil;

/// <summary>Build task that repairs three bugs in a copy of TorchSharp.dll 0.107.</summary>
public class PatchTorchSharp : Task
{
    /// <summary>A power of two. One call of libtorch takes a few Scalars at most.</summary>
    private const int Kept = 64;

    [Required]
    public string Source { get; set; }

    [Required]
    public string Destination { get; set; }

    public override bool Execute()
    {
        using var module = ModuleDefinition.ReadModule(Source);
        KeepScalars(module);
        InitialiseGroupNorm(module);
        MakeGradReplaceable(module);

        // Don't overwrite the existing file. It may be a hard link to a file in another output folder, which would change too.
        Directory.CreateDirectory(Path.GetDirectoryName(Destination));
        File.Delete(Destination);
        module.Write(Destination);
        return true;
    }

    /// <summary>
    /// TorchSharp passes a Scalar's handle to libtorch, and doesn't keep the Scalar, so the garbage collector can free it while libtorch reads it. In
    /// the copy, each thread keeps the last ones whose handles it has read.
    /// </summary>
    private static void KeepScalars(ModuleDefinition module)
    {
        var scalar = module.GetType("TorchSharp.Scalar");
        var getter = scalar.Methods.Single(method => method.Name == "get_Handle").Body;
        var first = getter.Instructions[0];
        foreach (var instruction in CreateKeeping(scalar))
        {
            getter.GetILProcessor().InsertBefore(first, instruction);
        }
    }

    /// <summary>GroupNorm leaves its weight and its bias uninitialised. In the copy, they start as 1 and 0, as in PyTorch.</summary>
    private static void InitialiseGroupNorm(ModuleDefinition module)
    {
        var constructor = module.GetType("TorchSharp.Modules.GroupNorm").Methods.Single(method => method.IsConstructor);
        var calls = constructor
            .Body.Instructions.Where(one => one.Operand is MethodDefinition { Name: "empty" })
            .ToList();
        Redirect(calls[0], "ones");
        Redirect(calls[1], "zeros");

        static void Redirect(Instruction call, string name)
        {
            var empty = (MethodDefinition)call.Operand;
            call.Operand = empty.DeclaringType.Methods.Single(method =>
                method.FullName == empty.FullName.Replace("::empty(", $"::{name}(")
            );
        }
    }

    /// <summary>
    /// Any error of libtorch in <c>autograd.grad</c> ends the process. In the copy, it calls the function in the new field <c>GradReplacement</c>
    /// instead, unless that is 0. ScriptedGrad sets it.
    /// </summary>
    private static void MakeGradReplaceable(ModuleDefinition module)
    {
        var autograd = module.GetType("TorchSharp.torch/autograd");
        var grad = autograd.Methods.Single(method => method.Name == "grad");
        var replacement = new FieldDefinition(
            "GradReplacement",
            FieldAttributes.Public | FieldAttributes.Static,
            module.TypeSystem.IntPtr
        );
        autograd.Fields.Add(replacement);

        var signature = new CallSite(grad.ReturnType);
        var original = grad.Body.Instructions[0];
        Prepend(Instruction.Create(OpCodes.Ldsfld, replacement));
        Prepend(Instruction.Create(OpCodes.Brfalse, original));
        foreach (var parameter in grad.Parameters)
        {
            signature.Parameters.Add(new ParameterDefinition(parameter.ParameterType));
            Prepend(Instruction.Create(OpCodes.Ldarg, parameter));
        }

        Prepend(Instruction.Create(OpCodes.Ldsfld, replacement));
        Prepend(Instruction.Create(OpCodes.Calli, signature));
        Prepend(Instruction.Create(OpCodes.Ret));

        void Prepend(Instruction instruction) => grad.Body.GetILProcessor().InsertBefore(original, instruction);
    }

    /// <summary>Returns the instructions of <c>(recent ??= new Scalar[Kept])[++count % Kept] = this;</c></summary>
    private static Instruction[] CreateKeeping(TypeDefinition scalar)
    {
        var recent = AddThreadStatic(scalar, "recent", new ArrayType(scalar));
        var count = AddThreadStatic(scalar, "count", scalar.Module.TypeSystem.Int32);
        var store = Instruction.Create(OpCodes.Ldsfld, recent);
        return new[]
        {
            Instruction.Create(OpCodes.Ldsfld, recent),
            Instruction.Create(OpCodes.Brtrue, store),
            Instruction.Create(OpCodes.Ldc_I4, Kept),
            Instruction.Create(OpCodes.Newarr, scalar),
            Instruction.Create(OpCodes.Stsfld, recent),
            store,
            Instruction.Create(OpCodes.Ldsfld, count),
            Instruction.Create(OpCodes.Ldc_I4_1),
            Instruction.Create(OpCodes.Add),
            Instruction.Create(OpCodes.Dup),
            Instruction.Create(OpCodes.Stsfld, count),
            Instruction.Create(OpCodes.Ldc_I4, Kept - 1),
            Instruction.Create(OpCodes.And),
            Instruction.Create(OpCodes.Ldarg_0),
            Instruction.Create(OpCodes.Stelem_Ref),
        };
    }

    private static FieldDefinition AddThreadStatic(TypeDefinition owner, string name, TypeReference type)
    {
        var module = owner.Module;
        var attribute = new TypeReference(
            "System",
            nameof(ThreadStaticAttribute),
            module,
            module.TypeSystem.CoreLibrary
        );
        var constructor = new MethodReference(".ctor", module.TypeSystem.Void, attribute) { HasThis = true };
        var field = new FieldDefinition(name, FieldAttributes.Private | FieldAttributes.Static, type);
        field.CustomAttributes.Add(new CustomAttribute(constructor));
        owner.Fields.Add(field);
        return field;
    }
}
