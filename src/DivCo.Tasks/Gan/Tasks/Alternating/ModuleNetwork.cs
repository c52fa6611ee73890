using System.Collections.Concurrent;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.RandomNumbers;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>
/// A user's TorchSharp module as a network of a task. Its parameters use the memory of the task's flat tensors. Each call gets its own copy of the
/// buffers, and reports how it has changed them; the update applies the mean of these changes. So no call depends on an earlier one of its worker.
/// </summary>
internal abstract class ModuleNetwork : INetwork, IDisposable
{
    private readonly GanTask _task;
    private readonly ModuleRecipe _recipe;
    private readonly FlatTensors? _frozen;

    /// <summary>The instances for drawing that no thread uses now. Several threads may generate at once, each with other weights.</summary>
    private readonly ConcurrentStack<ModuleInstance> _idle = [];

    /// <summary>Places for the changes to the buffers that nobody uses now. Creating one takes several operators for each buffer.</summary>
    private readonly Stack<FlatTensors> _spareChanges = [];

    private ModuleInstance _training;

    /// <exception cref="TrainingConfigException">This process lacks the class, or it can't be trained.</exception>
    protected ModuleNetwork(GanTask task, NetworkRole role)
    {
        _task = task;
        _recipe = new(NetworkClass.Open(task.Config.Model, role), task.Config, task.Dataset.ConditionShape);
        Outline = ModuleProbe.Run(_recipe);
        _frozen = task.AllocateIfAny(Outline.Frozen);
        _training = CreateInstance();
    }

    public TensorLayout Parameters => Outline.Trained;

    public TensorLayout Statistics => Outline.Buffers;

    public bool MixesRows => Outline.MixesRows;

    public long? GraphValues => Outline.GraphValues;

    public IReadOnlyList<StateDictEntry> StateDict => Outline.StateDict;

    public NetworkClass Class => _recipe.Class;

    /// <summary>The trained parameters of the object that computes in training.</summary>
    public Tensor[] Leaves => [.. Parameters.Tensors.Select(tensor => _training.Parameters[tensor.Name])];

    protected ModuleOutline Outline { get; }

    public FlatTensors AllocateParameters(GanTask task)
    {
        var parameters = task.Allocate(Parameters);
        foreach (var tensor in Parameters.Tensors)
        {
            parameters.Adopt(tensor.Name, _training.Parameters[tensor.Name]);
        }

        return parameters;
    }

    /// <summary>Gives the task's tensors the values of the module's own initialisation. It runs on the CPU, so all devices get the same.</summary>
    public void DrawWeights(ulong seed)
    {
        using var drawn = new ModuleInstance(_recipe, DeriveSeed(seed), ComputeDevice.Cpu);
        using var _ = no_grad();
        foreach (var (name, tensor) in _task.State.SelectMany(tensors => tensors.Constants))
        {
            if (drawn.Tensors.TryGetValue(name, out var values))
            {
                tensor.copy_(values);
            }
        }
    }

    /// <summary>Returns the object that computes in training, for a loss term. It gets its own copy of these buffers.</summary>
    public nn.Module Lend(FlatTensors? buffers)
    {
        _training.ReplaceBuffers(buffers?.Constants);
        return _training.Module;
    }

    /// <summary>Returns how the buffers have changed since <see cref="Lend"/>, in their flat layout.</summary>
    public Tensor ReadChanges(FlatTensors buffers)
    {
        var changes = RentChanges();
        WriteChanges(buffers, changes);
        ReturnChanges(changes);
        return changes.Buffer.clone();
    }

    /// <summary>Returns zeros in the layout of the buffers. Pass them to <see cref="ReturnChanges"/> afterwards.</summary>
    public FlatTensors RentChanges()
    {
        if (!_spareChanges.TryPop(out var changes))
        {
            return new FlatTensors(Statistics, _task.Device, _task.Type);
        }

        changes.Clear();
        return changes;
    }

    public void ReturnChanges(FlatTensors changes) => _spareChanges.Push(changes);

    /// <summary>Lets a new object with the same parameters compute in training, until the result is disposed.</summary>
    public IDisposable UseNewObject()
    {
        var trained = _training;
        var created = CreateInstance();
        created.Bind(Parameters.Tensors.ToDictionary(tensor => tensor.Name, tensor => trained.Parameters[tensor.Name]));
        _training = created;
        return new Replacement(this, trained);
    }

    /// <summary>Returns the gradients of those leaves that a scalar depends on.</summary>
    /// <param name="origin">Names the scalar in an error.</param>
    /// <exception cref="TrainingConfigException">The backward pass has thrown.</exception>
    public List<Tensor> Differentiate(Tensor scalar, string origin, Tensor[] leaves, bool keepsGraph = false)
    {
        if (!scalar.requires_grad)
        {
            return [];
        }

        try
        {
            LibTorch.OnThisThread(() =>
                Class.Run(
                    _task.Device,
                    () => $"in the backward pass of {origin}",
                    () =>
                    {
                        autograd.backward(scalar, retain_graph: keepsGraph, inputs: leaves);
                        return scalar;
                    }
                )
            );
            return [.. leaves.Select(leaf => leaf.grad).OfType<Tensor>()];
        }
        finally
        {
            Array.ForEach(leaves, leaf => leaf.grad = null);
        }
    }

    public void Dispose()
    {
        foreach (var owned in _idle.Append(_training).Concat<IDisposable>(_spareChanges))
        {
            owned.Dispose();
        }
    }

    /// <inheritdoc cref="ModuleInstance.Call"/>
    /// <param name="parameters">The weights in evaluation. In training, the module has those of its task.</param>
    protected Tensor[] Call(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers buffers,
        Tensor values,
        Tensor conditions
    )
    {
        var results = buffers.TrainingSeed is { } seed
            ? Train(buffers, seed, values, conditions)
            : Evaluate(parameters, buffers, DeriveSeed(_task.Config.Seed), values, conditions);
        LayerWatch.Note(_recipe.Class.Role.Name, results[0]);
        return results;
    }

    private Tensor[] Train(CallBuffers buffers, ulong seed, Tensor values, Tensor conditions)
    {
        var results = Run(_training, buffers, seed, values, conditions);
        if (buffers.Result is { } changes)
        {
            WriteChanges(buffers.Kept!, changes);
        }

        return results;
    }

    private void WriteChanges(FlatTensors before, FlatTensors changes)
    {
        using var _ = no_grad();
        foreach (var (name, buffer) in _training.Buffers)
        {
            SmallCopies.Copy(from: buffer, to: changes.Constants[name]);
        }

        changes.Buffer.sub_(before.Buffer);
    }

    /// <summary>Calls an object in the mode of the drawing.</summary>
    protected Tensor[] Evaluate(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers buffers,
        ulong seed,
        Tensor values,
        Tensor conditions
    )
    {
        if (!_idle.TryPop(out var instance))
        {
            instance = CreateInstance();
            instance.PrepareDrawing();
        }

        try
        {
            instance.Bind(parameters);
            return Run(instance, buffers, seed, values, conditions);
        }
        finally
        {
            _idle.Push(instance);
        }
    }

    private Tensor[] Run(ModuleInstance instance, CallBuffers buffers, ulong seed, Tensor values, Tensor conditions)
    {
        // Our networks may return images with their channels last, which would break a module's views.
        values = GpuKernels.Suit(values) ? values.contiguous() : values;
        instance.ReplaceBuffers(buffers.Kept?.Constants);
        return Outline.HasNoise
            ? SeededNoise.Run(seed, _task.Device, () => instance.Call(values, conditions))
            : instance.Call(values, conditions);
    }

    private ModuleInstance CreateInstance()
    {
        var instance = new ModuleInstance(_recipe, DeriveSeed(_task.Config.Seed), _task.Device);
        instance.Bind(_frozen?.Constants ?? new Dictionary<string, Tensor>());
        return instance;
    }

    private ulong DeriveSeed(ulong seed) =>
        new PhiloxSequence(seed, StreamPurpose.ModuleWeights).Bits(
            time: 0,
            _recipe.Class.Role.Number,
            index: 0,
            element: 0
        );

    private sealed class Replacement(ModuleNetwork network, ModuleInstance trained) : IDisposable
    {
        public void Dispose()
        {
            network._training.Dispose();
            network._training = trained;
        }
    }
}

/// <summary>A user's own generator.</summary>
internal sealed class ModuleGenerator(GanTask task) : ModuleNetwork(task, NetworkRole.Generator), IGenerator
{
    /// <inheritdoc cref="GanTask.DrawsAlone"/>
    public bool DrawsAlone => Outline.DrawsAlone;

    /// <summary>Returns sides that any U-Net takes if it takes those of the training: multiples of the largest power of two that divides these.</summary>
    public static (int Least, int Multiple) FindInputSides(ModelConfig model)
    {
        var multiple = 1 << int.TrailingZeroCount(model.ImageSize.Height | model.ImageSize.Width);
        return (model.ImageSize.Shorter, multiple);
    }

    public Tensor Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor latents,
        Tensor conditions,
        LatentRows? order = null
    ) => Call(parameters, statistics, latents, LatentRows.Expand(conditions, latents.Shape[0], order))[0];

    /// <summary>Draws images outside of the training.</summary>
    /// <param name="seed">Decides their noise.</param>
    public Tensor Draw(
        IReadOnlyDictionary<string, Tensor> parameters,
        FlatTensors? buffers,
        ulong seed,
        Tensor latents,
        Tensor conditions
    ) => Evaluate(parameters, new(buffers, Result: null), seed, latents, conditions)[0];
}

/// <summary>A user's own discriminator.</summary>
internal sealed class ModuleDiscriminator(GanTask task) : ModuleNetwork(task, NetworkRole.Discriminator), IDiscriminator
{
    /// <summary>Features that aren't maps become the channels of one pixel.</summary>
    public long[] TrunkShape =>
        Outline.RowShape is [_, _, _] maps
            ? maps
            : [Outline.RowShape.Aggregate(1L, (product, size) => product * size), 1, 1];

    public DiscriminatorOutput Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor images,
        Tensor conditions
    )
    {
        var rows = images.Shape[0];
        var results = Call(parameters, statistics, images, conditions);
        var logits = results[0].view(rows, -1);
        var trunk = results[1].view([rows, .. TrunkShape]);
        return new(trunk, select => new(select(logits), select(trunk))) { Results = results };
    }
}
