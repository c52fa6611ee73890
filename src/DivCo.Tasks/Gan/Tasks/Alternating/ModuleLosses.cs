using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>The module with the user's own loss terms. It has no trained parameters, but may have buffers, such as a running mean.</summary>
internal sealed class ModuleLosses : ModuleNetwork
{
    private readonly ComputeDevice _device;

    /// <summary>The terms that have had a gradient. Null outside of <see cref="RequireEffective"/>.</summary>
    private Dictionary<LossMethod, bool>? _hasGradient;

    /// <inheritdoc/>
    public ModuleLosses(GanTask task)
        : base(task, NetworkRole.Losses)
    {
        _device = task.Device;
        Methods = LossMethod.List(task.Config.Model);
        Buffers = task.AllocateIfAny(Statistics);
    }

    public IReadOnlyList<LossMethod> Methods { get; }

    /// <summary>Null if the module has none.</summary>
    public FlatTensors? Buffers { get; }

    /// <summary>Calls a term with the buffers of the last update, and with seeded noise.</summary>
    /// <param name="listLeaves">Returns the parameters that the term trains.</param>
    /// <returns>The mean of its result, a float64 scalar.</returns>
    /// <exception cref="TrainingConfigException">The term has thrown, or returns no numbers.</exception>
    public Tensor Compute(LossMethod term, object[] arguments, ulong seed, Func<Tensor[]> listLeaves)
    {
        var module = Lend(Buffers);
        var switches = _hasGradient is null ? null : ReadSwitches(arguments);
        Tensor? result = null;

        // A term may take a gradient itself.
        LibTorch.OnThisThread(() =>
            result = SeededNoise.Run(seed, _device, () =>
                Class.Run(
                    _device,
                    () => $"in {term.Method.Name}",
                    () => (Tensor?)NetworkClass.Invoke(term.Method, module, arguments)
                )
            )
        );
        if (result is not { IsInvalid: false, NumberOfElements: > 0 } || !result.is_floating_point())
        {
            throw Class.Refuse(
                $"returns {ModuleInstance.Format(result)} in {term.Method.Name}; expected Float32: one number, or one for each row"
            );
        }

        var mean = result.to(float64).mean();
        if (_hasGradient is not null)
        {
            RequireSameSwitches(term, switches!, ReadSwitches(arguments));
            NoteGradient(term, mean, listLeaves());
        }

        return mean;
    }

    /// <summary>Runs steps, and refuses a term that trains nothing in any of them, unless it takes the step.</summary>
    /// <exception cref="TrainingConfigException">A term has no gradient.</exception>
    public void RequireEffective(Action steps)
    {
        var hasGradient = _hasGradient = [];
        steps();
        _hasGradient = null;
        if (hasGradient.FirstOrDefault(term => !term.Value).Key is { } idle)
        {
            throw Class.Refuse(
                $"has the term {idle.Method.Name}, which doesn't depend on the {idle.Network.Name}'s parameters, and so trains nothing; "
                    + "remove detach() and no_grad() from its path, and pass create_graph: true to autograd.grad"
            );
        }
    }

    /// <summary>Returns the mode of each layer, and <c>requires_grad</c> of each parameter, for the networks among a term's arguments.</summary>
    private static bool[] ReadSwitches(object[] arguments) =>
        [
            .. arguments
                .OfType<nn.Module>()
                .SelectMany(network =>
                    network
                        .modules()
                        .Prepend(network)
                        .Select(layer => layer.training)
                        .Concat(network.parameters().Select(parameter => parameter.requires_grad))
                ),
        ];

    private void RequireSameSwitches(LossMethod term, bool[] before, bool[] after)
    {
        if (!before.SequenceEqual(after))
        {
            throw Class.Refuse(
                $"leaves a network in another mode, or with another requires_grad, in {term.Method.Name}; "
                    + "restore what it had before the term returns. You needn't freeze a network, because a term only trains the one in its name"
            );
        }
    }

    private void NoteGradient(LossMethod term, Tensor value, Tensor[] leaves)
    {
        if (Array.Exists(leaves, leaf => leaf.grad is not null))
        {
            throw Class.Refuse(
                $"calls backward() in {term.Method.Name}, whose gradient would be lost; return the loss, and use autograd.grad for a penalty"
            );
        }

        var hasGradient = Differentiate(value, term.Method.Name, leaves, keepsGraph: true).Count > 0;

        // A term that knows the step may train in others than the tried ones, as after a warm-up.
        var mayBeWaiting = term.Inputs.Contains(LossInput.Step);
        _hasGradient![term] = hasGradient || mayBeWaiting || _hasGradient.GetValueOrDefault(term);
    }
}
