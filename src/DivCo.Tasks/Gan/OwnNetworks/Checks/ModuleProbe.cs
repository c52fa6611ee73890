using System.Runtime.InteropServices;
using DivCo.Engine.Checkpoints;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static DivCo.Tasks.Gan.ProbedModule;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Tries a user's module on the CPU, with random examples. It finds the module's <see cref="ModuleOutline"/>, and refuses a module that would train
/// wrongly, or differently on another number of workers.
/// </summary>
/// <remarks>
/// It also runs whenever a stored sweep is opened. So with <see cref="StepScheme.Joined"/>, it must keep its results: there, it has two rows and the
/// constructor's weights, and no <see cref="GeneratorChecks"/>.
/// </remarks>
internal sealed class ModuleProbe(ProbedModule module)
{
    /// <summary>A network whose results can be negative fails so many tries with random weights once in 65,536 times, at most.</summary>
    private const int SignTries = 16;

    private const string RegisterAdvice =
        "call RegisterComponents() once, at the end of the most derived class's constructor, because TorchSharp ignores all later calls";

    private TrainingConfig Config => module.Recipe.Config;

    private ModuleInstance Instance => module.Instance;

    private NetworkClass Class => module.Class;

    /// <exception cref="TrainingConfigException">The module can't be trained. The message says why.</exception>
    public static ModuleOutline Run(ModuleRecipe recipe)
    {
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        using var scope = NewDisposeScope();
        using var module = new ProbedModule(recipe);
        var probe = new ModuleProbe(module);
        probe.RequireStorable();
        probe.RequireSeededConstructor();
        return recipe.Class.Role == NetworkRole.Losses ? probe.ExamineLosses() : probe.ExamineNetwork();
    }

    private static TensorLayout CreateLayout(
        IEnumerable<KeyValuePair<string, Tensor>> tensors,
        Func<TensorSpec, TensorSpec> complete
    ) =>
        new(
            tensors.Select(one =>
                complete(new(one.Key, one.Value.shape, InitialValue.Constant(0)) { KeepsOrder = true })
            )
        );

    /// <summary>Returns the outline of the tensors, before any call.</summary>
    private ModuleOutline DescribeTensors()
    {
        var parameters = Instance.Parameters.ToLookup(one => one.Value.requires_grad);
        return new ModuleOutline
        {
            Trained = CreateLayout(parameters[true], spec => spec),
            Frozen = CreateLayout(parameters[false], spec => spec),
            Buffers = CreateLayout(Instance.Buffers, spec => spec with { Update = StateUpdate.Sum }),
            StateDict = Instance.DescribeStateDict(),
            RowShape = [],
            MixesRows = false,
            HasNoise = false,
        };
    }

    /// <remarks>The terms need the networks, so <see cref="FirstSteps"/> tries them.</remarks>
    private ModuleOutline ExamineLosses()
    {
        var outline = DescribeTensors();
        return outline.Trained.Tensors is [var trained, ..]
            ? throw Class.Refuse(
                $"has the parameter {trained.Name}, which no optimizer would train; move it into a network, or set its requires_grad to false"
            )
            : outline;
    }

    private ModuleOutline ExamineNetwork()
    {
        var outline = DescribeTensors();
        RandomWeights? weights = null;
        if (Config.Scheme == StepScheme.WholeBatches)
        {
            module.FitRows(Config.TrainedRows ?? Config.ShardRows);
            weights = new RandomWeights(module);
        }

        var (values, conditions) = module.CreateInputs(module.Rows);
        Tensor[] results = [];
        Instance.ReplaceBuffers(module.Start);
        var hasNoise = false;
        var layerValues = LayerValues.Count(Instance.Module, () =>
            hasNoise = SeededNoise.IsDrawnBy(() => results = Instance.Call(values.requires_grad_(), conditions))
        );
        var reached = ListReached(results);
        RequireRegistered();
        RequireRepeatable();
        var mixesRows = Instance.HasBatchNorm || (weights is null ? DependsOnOtherRow() : MixesTrainedRows());
        RequireNegativeResults();
        foreach (var set in weights?.Usable ?? [])
        {
            weights!.Apply(set);
            RequireSameResults(module.Call(), module.Call());
        }

        if (mixesRows && weights is null && Config.NegativeShards > 1)
        {
            throw Class.Refuse(
                "mixes the examples of a batch, as batch norm does. With scheme: joined and shards.negatives above 1, each shard has its own statistics, "
                    + "which changes the loss; use scheme: whole_batches"
            );
        }

        var drawsNoise = module.IsGenerator && (ExamineGenerator(weights) || HasCounter());

        // The user's own terms may use any parameter.
        var mayBeUnused = Config.Model.Losses is null;
        return outline with
        {
            Trained = new(
                outline.Trained.Tensors.Select(spec =>
                    spec with
                    {
                        IsUnused = mayBeUnused && !reached.Contains(spec.Name),
                    }
                )
            ),
            RowShape = results[module.IsGenerator ? 0 : 1].shape[1..],
            GraphValues = layerValues / module.Rows,
            MixesRows = mixesRows,
            HasNoise = hasNoise || drawsNoise || HasCounter(),
            DrawsAlone = Config.Model.DrawMode == DrawMode.Train || (drawsNoise && weights is not null),
        };
    }

    /// <summary>Runs the checks that only a generator gets, and leaves it in the mode of the drawing.</summary>
    /// <returns>True if it draws noise in that mode.</returns>
    private bool ExamineGenerator(RandomWeights? weights)
    {
        var checks = weights is null ? null : new GeneratorChecks(module, weights);
        checks?.RequireLatentsMatter();
        Instance.PrepareDrawing();
        var (latents, conditions) = module.CreateInputs(rows: 1);
        var drawsNoise = SeededNoise.IsDrawnBy(() => Instance.Call(latents, conditions));
        if (checks is null)
        {
            RequireRestorable();
        }
        else
        {
            checks.RequireSameAfterLoading();
        }

        return drawsNoise;
    }

    /// <summary>Returns true if the module mixes the rows of a batch of the training. A model that only draws needn't know.</summary>
    private bool MixesTrainedRows()
    {
        if (Config.TrainedRows is not null)
        {
            return false;
        }

        // Chance that only acts in larger batches would look like mixing.
        var (values, conditions) = module.CreateInputs(Config.ShardRows);
        RequireSameResults(module.Call(values, conditions), module.Call(values, conditions));
        try
        {
            return module.MixesRows(Math.Max(2, Config.ShardRows));
        }
        catch (TrainingConfigException) when (Config.ShardRows == 1)
        {
            return true; // it only takes single rows
        }
    }

    /// <summary>Checkpoints have only finite float32 numbers, under plain names.</summary>
    private void RequireStorable()
    {
        foreach (var (name, tensor) in module.Start)
        {
            var isParameter = Instance.Parameters.ContainsKey(name);
            var problem = tensor.dtype switch
            {
                _ when SafetensorsHeader.FindNameError(name) is { } error => $"its name {error}; rename it",
                _ when Alternating.FeatureHeads.Owns(name) => "divco has a layer of that name; rename it",
                not ScalarType.Float32 when isParameter => $"it's {tensor.dtype}; use Float32",
                var type when !TorchSharpWeights.CanWrite(type) => $"it's {type}; use Float32, Int64 or Bool",
                var type when !tensor.to(float32).nan_to_num().to(type).Equals(tensor) =>
                    "it has values that aren't finite, or don't fit into Float32; use others, such as a Bool mask instead of infinities",
                _ => null,
            };
            if (problem is not null)
            {
                throw Class.Refuse($"has the tensor {name}, which a checkpoint can't store: {problem}");
            }
        }
    }

    private void RequireSeededConstructor()
    {
        using var twin = new ModuleInstance(module.Recipe, seed: 0, Cpu);
        if (FindChanged(twin.Tensors) is { } name)
        {
            throw Class.Refuse(
                $"gives {name} other values each time, although the seed is the same; initialise it, and draw with TorchSharp, not with System.Random"
            );
        }
    }

    /// <summary>Runs the backward pass, and returns the parameters that the images or the logits depend on.</summary>
    private HashSet<string> ListReached(Tensor[] results)
    {
        if (results.Take(2).Any(result => !result.requires_grad))
        {
            throw Class.Refuse("returns a tensor without a gradient; remove detach() and no_grad() from its path");
        }

        Backpropagate(results[0]);
        HashSet<string> reached =
        [
            .. Instance.Parameters.Where(one => one.Value.grad is not null).Select(one => one.Key),
        ];
        Array.ForEach(Array.FindAll(results[1..], result => result.requires_grad), Backpropagate);
        return reached.Count > 0 ? reached : throw Class.Refuse($"has no parameter to train; {RegisterAdvice}");

        void Backpropagate(Tensor result) =>
            Class.Run(
                Cpu,
                () => "in the backward pass",
                () =>
                {
                    autograd.backward(result.sum(), retain_graph: true);
                    return true;
                }
            );
    }

    /// <summary>Without its known parameters, nothing in a module may require a gradient. They stay frozen from here on.</summary>
    private void RequireRegistered()
    {
        module.Freeze();
        if (Array.Exists(module.Call(), result => result.requires_grad))
        {
            throw Class.Refuse(
                "uses parameters that named_parameters() doesn't list, so they would never be trained; "
                    + $"keep layers in fields or in a ModuleList, and {RegisterAdvice}"
            );
        }
    }

    /// <summary>Checks that a call leaves nothing behind that changes the next one.</summary>
    private void RequireRepeatable()
    {
        // A clamp changes no value until the weights have grown. But autograd notices any write to a tensor that it has saved.
        var factor = Draw(seed: 0, []).requires_grad_();
        var watches = Instance.Parameters.ToDictionary(one => one.Key, one => (factor * one.Value).sum());
        var results = module.Call();
        if (
            (FindChanged(Instance.Parameters) ?? watches.Keys.FirstOrDefault(key => HasLostInput(watches[key]))) is
            { } name
        )
        {
            throw Class.Refuse(
                $"changes its parameter {name} in forward, as max_norm and weight clipping do; only the optimizer may change parameters"
            );
        }

        RequireSameResults(results, module.Call());
    }

    private void RequireSameResults(Tensor[] before, Tensor[] after)
    {
        if (!AreSame(before, after))
        {
            throw Class.Refuse(
                "returns other results for the same inputs, weights and seed; "
                    + "keep its state in persistent buffers that it changes in place, as with copy_, and draw noise with TorchSharp, not with System.Random"
            );
        }
    }

    /// <summary>Returns true if somebody has written to a tensor that the gradient of a result needs.</summary>
    private static bool HasLostInput(Tensor result)
    {
        try
        {
            result.backward();
            return false;
        }
        catch (ExternalException e) when (TorchError.FindOutOfMemory(e) is null)
        {
            return true;
        }
    }

    /// <summary>Checks that a new object with the same seed and tensors draws the same images. Checkpoints and metrics rely on that.</summary>
    private void RequireRestorable()
    {
        using var twin = new ProbedModule(module.Recipe);
        twin.Instance.Bind(Instance.Parameters);
        twin.Instance.PrepareDrawing();
        twin.Freeze();
        if (!AreSame(module.Call()[0], twin.Call()[0]))
        {
            throw Class.Refuse(
                "draws other images after eval() than a new object with the same state_dict(), so no checkpoint could restore it; "
                    + "change buffers in place, as with copy_, instead of assigning a new tensor"
            );
        }
    }

    /// <summary>Returns true if a buffer of the user's has one number, such as a step or a probability. It may switch noise on later.</summary>
    private bool HasCounter() =>
        Instance.Buffers.Any(one =>
            one.Value.NumberOfElements == 1 && !one.Key.EndsWith(".num_batches_tracked", StringComparison.Ordinal)
        );

    private bool DependsOnOtherRow() =>
        module.Call().Zip(module.Call(others: 2)).Any(pair => !AreSame(pair.First[0], pair.Second[0]));

    /// <summary>Refuses a final Sigmoid, which many GANs have, unless the user's own loss gets it. It overwrites the parameters.</summary>
    private void RequireNegativeResults()
    {
        if (!module.IsGenerator && LossMethod.List(Config.Model).Exists(term => term.IsAdversarial))
        {
            return;
        }

        ulong seed = 0;
        for (var tries = 0; tries <= SignTries; tries++)
        {
            using var scope = NewDisposeScope();
            if (ComputeDevice.Read<bool>(module.Call()[0].ge(0).all()) is [false])
            {
                return;
            }

            Instance.Bind(Instance.Parameters.ToDictionary(one => one.Key, one => Draw(++seed, one.Value.shape)));
        }

        throw Class.Refuse(
            module.IsGenerator
                ? "never returns a negative value, but images are from -1 to 1; end it with Tanh"
                : "never returns a negative logit; remove its final Sigmoid, because the loss applies that itself"
        );
    }

    private string? FindChanged(IReadOnlyDictionary<string, Tensor> tensors) =>
        tensors.Keys.FirstOrDefault(name =>
            !module.Start.TryGetValue(name, out var before) || !AreSame(before, tensors[name])
        );
}
