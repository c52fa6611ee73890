using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>A user's module on the CPU, with random inputs for it. The caller's dispose scope owns all other tensors.</summary>
internal sealed class ProbedModule : IDisposable
{
    private readonly Dictionary<string, Tensor> _start;

    /// <inheritdoc cref="ModuleInstance(ModuleRecipe, ulong, ComputeDevice)"/>
    public ProbedModule(ModuleRecipe recipe, ulong seed = 0)
    {
        Recipe = recipe;
        Instance = new ModuleInstance(recipe, seed, Cpu);
        _start = Instance.Tensors.ToDictionary(one => one.Key, one => one.Value.detach().clone());
    }

    public static ComputeDevice Cpu => ComputeDevice.Cpu;

    public ModuleRecipe Recipe { get; }

    public ModuleInstance Instance { get; }

    /// <summary>The values of all tensors with which a call starts.</summary>
    public IReadOnlyDictionary<string, Tensor> Start => _start;

    /// <summary>Number of rows in a call, unless the caller chooses one.</summary>
    public int Rows { get; private set; } = 2;

    public NetworkClass Class => Recipe.Class;

    public bool IsGenerator => Class.Role == NetworkRole.Generator;

    /// <summary>Returns standard normal numbers.</summary>
    public static Tensor Draw(ulong seed, long[] shape) => SeededNoise.Run(seed, Cpu, () => Cpu.Empty(shape).normal_());

    public static bool AreSame(Tensor one, Tensor other) =>
        one.detach().nan_to_num().Equals(other.detach().nan_to_num());

    public static bool AreSame(Tensor[] some, Tensor[] others) =>
        some.Zip(others).All(pair => AreSame(pair.First, pair.Second));

    public static double ReadNumber(Tensor scalar) => ComputeDevice.Read<double>(scalar.detach().to(float64))[0];

    /// <summary>Uses the rows of a training's batch from now on. Keeps two rows if the module takes them, because that's much faster.</summary>
    public void FitRows(int trained)
    {
        using var scope = NewDisposeScope();
        try
        {
            Rows = Math.Min(Rows, trained);
            Call();
        }
        catch (TrainingConfigException)
        {
            Rows = trained;
        }
    }

    /// <summary>Returns random inputs. The first row is always the same.</summary>
    /// <param name="others">The seed of the other rows.</param>
    public (Tensor Values, Tensor Conditions) CreateInputs(int rows, ulong others = 1)
    {
        var model = Recipe.Config.Model;
        var values = IsGenerator ? DrawRows([model.LatentDim]) : DrawRows(model.ImageSize.Shape(model.Channels)).tanh();
        if (!Recipe.HasClasses)
        {
            return (values, DrawRows(Recipe.Condition).tanh());
        }

        var classes = Recipe.Condition[0];
        long[] labels = [.. Enumerable.Range(0, rows).Select(row => (classes - 1 + row) % classes)];
        return (values, nn.functional.one_hot(Cpu.From<long>(labels, rows), classes));

        Tensor DrawRows(long[] shape) =>
            stack([
                Draw(seed: 0, shape),
                .. Enumerable.Range(0, rows - 1).Select(row => Draw(others + (ulong)row, shape)),
            ]);
    }

    /// <inheritdoc cref="Call(Tensor, Tensor)"/>
    /// <inheritdoc cref="CreateInputs" path="/param"/>
    public Tensor[] Call(ulong others = 1)
    {
        var (values, conditions) = CreateInputs(Rows, others);
        return Call(values, conditions);
    }

    /// <summary>Calls the module as a shard does: with the buffers of the start, and with seeded noise.</summary>
    public Tensor[] Call(Tensor values, Tensor conditions)
    {
        Instance.ReplaceBuffers(_start);
        return SeededNoise.Run(seed: 0, Cpu, () => Instance.Call(values, conditions));
    }

    /// <summary>Returns true if the result of a row changes when the other rows become copies of it. Distant rows may have no effect.</summary>
    public bool MixesRows(int rows)
    {
        using var scope = NewDisposeScope();
        var (values, conditions) = CreateInputs(rows);
        var results = Call(values, conditions);
        return DependsOnOthers(row: 0) || DependsOnOthers(rows - 1);

        bool DependsOnOthers(int row)
        {
            var ofCopies = Call(Repeat(values), Repeat(conditions));
            return results.Zip(ofCopies).Any(pair => !AreSame(pair.First[row], pair.Second[row]));

            Tensor Repeat(Tensor inputs) => inputs.narrow(0, row, 1).expand_as(inputs);
        }
    }

    /// <summary>Gives a parameter other values for all later calls.</summary>
    public void SetParameter(string name, Tensor values)
    {
        LibTorch.SetData(Instance.Parameters[name], values);
        _start[name].copy_(values);
    }

    public void Freeze()
    {
        foreach (var parameter in Instance.Parameters.Values)
        {
            parameter.requires_grad = false;
        }
    }

    public void Dispose() => Instance.Dispose();
}
