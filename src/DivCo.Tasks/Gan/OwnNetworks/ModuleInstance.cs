using System.Reflection;
using System.Runtime.CompilerServices;
using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>A user's network with all that its constructor needs.</summary>
/// <param name="Condition">Shape of one condition: [classes], or [C, H, W].</param>
internal sealed record ModuleRecipe(NetworkClass Class, TrainingConfig Config, long[] Condition)
{
    public bool HasClasses => Condition.Length == 1;

    public ConstructorArguments Arguments => new(Class, Config, HasClasses ? Condition[0] : null);
}

/// <summary>One object of a user's module class. Its tensors have the names that they have in a checkpoint. One thread at a time may use it.</summary>
internal sealed class ModuleInstance : IDisposable
{
    private readonly ModuleRecipe _recipe;
    private readonly ComputeDevice _device;
    private readonly nn.Module _module;

    /// <param name="seed">Decides the values that the constructor draws.</param>
    /// <exception cref="TrainingConfigException">The constructor lacks an argument, or has thrown.</exception>
    public ModuleInstance(ModuleRecipe recipe, ulong seed, ComputeDevice device)
    {
        _recipe = recipe;
        _device = device;
        var arguments = recipe.Arguments.Create(device.Device);

        // The module may keep any tensor that it creates, even in a static field, so none may belong to the caller's scope.
        using (var scope = NewDisposeScope())
        {
            _module = SeededNoise.Run(seed, device, () =>
                Class.Run(device, () => "in its constructor", () => Class.Create(arguments))
            );
            scope.Detach(scope.DisposablesView);
        }

        // Layers that share a tensor may have their own objects for it.
        var parameters = _module.named_parameters().Select(one => (one.name, tensor: (Tensor)one.parameter));
        var all = parameters.Concat(_module.named_buffers()).DistinctBy(one => Identify(one.Item2));
        Tensors = all.ToDictionary(one => Qualify(one.Item1), one => one.Item2);
        var buffers = _module.named_buffers().Select(one => Qualify(one.name));
        Buffers = buffers.Where(Tensors.ContainsKey).ToDictionary(name => name, name => Tensors[name]);
        Parameters = Tensors.Where(one => !Buffers.ContainsKey(one.Key)).ToDictionary();
    }

    /// <summary>The <see cref="Parameters"/> and the <see cref="Buffers"/>.</summary>
    public IReadOnlyDictionary<string, Tensor> Tensors { get; }

    public IReadOnlyDictionary<string, Tensor> Parameters { get; }

    public IReadOnlyDictionary<string, Tensor> Buffers { get; }

    /// <summary>True if one of its layers is TorchSharp's batch norm, in training mode.</summary>
    public bool HasBatchNorm =>
        _module.modules().Any(layer => layer is TorchSharp.Modules.BatchNorm { training: true });

    public nn.Module Module => _module;

    private NetworkClass Class => _recipe.Class;

    /// <summary>The method <c>call</c> of a discriminator.</summary>
    private MethodInfo TupleCall => field ??= NetworkRole.FindTupleModule(Class.Type)!.GetMethod("call")!;

    /// <summary>Returns a copy of conditions in the form that the user's code gets: one-hot labels as numbers, and images as they are.</summary>
    public static Tensor ConvertConditions(Tensor conditions) =>
        conditions.dim() == 2 ? conditions.argmax(1) : conditions.contiguous().clone();

    /// <summary>Describes the type and the shape of a result.</summary>
    public static string Format(Tensor? tensor) =>
        tensor is { IsInvalid: false }
            ? $"{tensor.dtype} [{string.Join(", ", tensor.shape)}]"
            : "a null or disposed tensor";

    /// <summary>Returns the entries that TorchSharp's <c>load</c> expects. A shared tensor has one for each of its owners.</summary>
    public List<StateDictEntry> DescribeStateDict()
    {
        var names = Tensors.ToDictionary(one => Identify(one.Value), one => one.Key);
        return
        [
            .. from entry in _module.state_dict()
            let name = Qualify(entry.Key)
            let stored = names[Identify(entry.Value)]
            select new StateDictEntry(name, $"{entry.Value.dtype}", stored == name ? null : stored),
        ];
    }

    /// <summary>Switches to the trial's <see cref="DrawMode"/> for good.</summary>
    public void PrepareDrawing()
    {
        if (_recipe.Config.Model.DrawMode == DrawMode.Eval)
        {
            _module.eval();
        }
    }

    /// <summary>Loads the <c>state_dict()</c> of another object, as the user's program loads an export.</summary>
    public void Load(ModuleInstance other)
    {
        var values = other._module.state_dict();
        using var _ = no_grad();
        foreach (var (name, tensor) in _module.state_dict())
        {
            if (values.GetValueOrDefault(name) is not { } value || !value.shape.SequenceEqual(tensor.shape))
            {
                throw Class.Refuse(
                    $"has other tensors with another seed, such as {name}, so no export could be loaded; take its sizes from its arguments"
                );
            }

            tensor.copy_(value);
        }
    }

    /// <summary>Lets some parameters use the memory of other tensors.</summary>
    public void Bind(IReadOnlyDictionary<string, Tensor> values)
    {
        foreach (var (name, value) in values)
        {
            LibTorch.SetData(Parameters[name], value);
        }
    }

    /// <summary>Gives the module new buffers with these values. The old ones stay as they are, because the graph of an earlier call may need them.</summary>
    public void ReplaceBuffers(IReadOnlyDictionary<string, Tensor>? values)
    {
        foreach (var (name, buffer) in Buffers)
        {
            using var copy = SmallCopies.Create(values![name], buffer.dtype);
            LibTorch.Swap(buffer, copy);
        }
    }

    /// <summary>Calls the module, and checks the shapes of its results.</summary>
    /// <param name="values">The latents of a generator, or the images of a discriminator.</param>
    /// <param name="conditions">One for each row: one-hot labels, which the module gets as numbers, or images.</param>
    /// <returns>A generator's images, or a discriminator's logits, features and further results.</returns>
    /// <exception cref="TrainingConfigException">The module has thrown, or a result has another shape.</exception>
    public Tensor[] Call(Tensor values, Tensor conditions)
    {
        using var scope = NewDisposeScope();

        // The module may change its inputs in place, or dispose them.
        var first = values.contiguous().clone();
        var second = ConvertConditions(conditions);
        var results = Class.Run(
            _device,
            () => $"for {DescribeInputs(values, conditions)}",
            () =>
                _module switch
                {
                    nn.Module<Tensor, Tensor, Tensor> generator => (Tensor?[])[generator.call(first, second)],
                    _ => ToArray((ITuple)NetworkClass.Invoke(TupleCall, _module, [first, second])!),
                }
        );
        return FindMisfit(results, conditions) is { } expected
            ? throw Class.Refuse(
                $"returns {string.Join(" and ", results.Select(Format))} for {DescribeInputs(values, conditions)}; expected {expected}"
            )
            : Array.ConvertAll(results, result => result!.contiguous().MoveToOuterDisposeScope());

        static Tensor?[] ToArray(ITuple tuple) =>
            [.. Enumerable.Range(0, tuple.Length).Select(index => (Tensor?)tuple[index])];
    }

    public void Dispose()
    {
        // The module's own Dispose may miss some, which would keep a GPU's memory.
        _module.Dispose();
        foreach (var tensor in Tensors.Values)
        {
            tensor.Dispose();
        }
    }

    /// <summary>Returns a key that is the same for all objects of a tensor.</summary>
    private static (nint Address, long Length) Identify(Tensor tensor) =>
        (tensor.NumberOfElements > 0 ? LibTorch.Pointer(tensor) : tensor.Handle, tensor.NumberOfElements);

    private string Qualify(string name) => $"{Class.Role.Name}.{name}";

    private string DescribeInputs(Tensor values, Tensor conditions)
    {
        var kind = Class.Role == NetworkRole.Generator ? "latents" : "images";
        var given = _recipe.HasClasses ? $"labels Int64 [{conditions.shape[0]}]" : $"inputs {Format(conditions)}";
        return $"{kind} {Format(values)} and {given}";
    }

    /// <summary>Returns what the results should have been. Null if they fit.</summary>
    private string? FindMisfit(Tensor?[] results, Tensor conditions)
    {
        var rows = conditions.Shape[0];

        // A trial with a lower precision gets results of that type.
        var areNumbers = Array.TrueForAll(results, result =>
            result is { IsInvalid: false, dtype: ScalarType.Float32 or ScalarType.BFloat16 or ScalarType.Float16 }
        );
        if (Class.Role == NetworkRole.Generator)
        {
            var model = _recipe.Config.Model;
            long[] shape = _recipe.HasClasses
                ? [rows, .. model.ImageSize.Shape(model.Channels)]
                : [rows, model.Channels, .. conditions.Shape[2..]];
            return areNumbers && results[0]!.Shape.SequenceEqual(shape)
                ? null
                : $"images Float32 [{string.Join(", ", shape)}]";
        }

        // With one row, squeeze() leaves no dimension for it.
        var haveRows =
            areNumbers && Array.TrueForAll(results[..2], result => rows == 1 || result!.Shape.FirstOrDefault() == rows);
        return haveRows ? null : $"logits and features, both Float32 [{rows}, ...], and any further results in Float32";
    }
}
