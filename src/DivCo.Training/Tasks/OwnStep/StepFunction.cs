using System.Runtime.InteropServices;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.OwnStep;

/// <summary>The inputs of one call of a step's method.</summary>
/// <param name="Step">Number of completed steps, an int64 scalar on the device.</param>
/// <param name="GetAddress">Returns the address of the call's random vector, on the device. See <see cref="DeviceNoise.CreateAddresses"/>.</param>
internal sealed record StepCall(Tensor Step, ulong Seed, Func<Tensor> GetAddress)
{
    /// <summary>Returns a tensor of the batch or of the sample, on the device. Null if the method takes none.</summary>
    public Func<StepInput, Tensor>? Data { get; init; }

    public int Shard { get; init; }
}

/// <summary>A compiled method of a step. A call changes none of the step's tensors: the method writes to copies, and returns them.</summary>
internal sealed class StepFunction
{
    private readonly StepTensors _tensors;
    private readonly Lazy<jit.CompilationUnit> _compiled;
    private readonly Func<StepCall, Tensor>[] _arguments;
    private readonly IReadOnlyList<RandomLayer> _randomLayers;

    /// <param name="trains">The networks whose weights get gradients.</param>
    /// <exception cref="ExportedNetworkException">The method uses an operator that isn't allowed on the device.</exception>
    /// <remarks>The first call compiles the method, which can end the process. So check new files with <see cref="StepCheck"/> in another one.</remarks>
    public StepFunction(StepMethod method, StepTensors tensors, params IReadOnlyList<string> trains)
    {
        Method = method;
        _tensors = tensors;
        _compiled = CompiledScripts.Get(TorchScriptWriter.WriteMethod(method.Graph, isForGpus: !tensors.Device.IsCpu));
        var written = method.Writes.ToHashSet();
        _arguments = [.. method.Inputs.Select(input => CreateArgument(input, written.Contains(input.Name), trains))];

        _randomLayers = RandomLayer.Find(method.Graph);
    }

    public StepMethod Method { get; }

    public bool IsRandom => _randomLayers.Count > 0;

    /// <summary>Runs the method. The caller's dispose scope owns the tensors.</summary>
    /// <returns>A tensor for each of the method's results, and the new value of each tensor that it writes.</returns>
    /// <exception cref="ExternalException">libtorch refuses an operator, or the device has failed.</exception>
    public (Tensor[] Results, Tensor[] Written) Call(StepCall call)
    {
        // The method switches gradients off and on itself. This restores the caller's setting, also after an error.
        using var gradients = set_grad_enabled(true);
        using var scope = NewDisposeScope();
        Tensor[] arguments = [.. _arguments.Select(argument => argument(call)), .. Draw(call)];
        Tensor[] outputs = [];
        LibTorch.OnThisThread(() => outputs = (Tensor[])_compiled.Value.invoke(TorchScriptWriter.Training, arguments));
        scope.MoveToOuter(outputs);
        return (outputs[..Method.Results.Count], outputs[Method.Results.Count..]);
    }

    private Tensor[] Draw(StepCall call) =>
        IsRandom ? RandomLayer.Draw(_randomLayers, _tensors.Device, call.Seed, call.GetAddress()) : [];

    private Func<StepCall, Tensor> CreateArgument(StepInput input, bool isWritten, IReadOnlyList<string> trains)
    {
        switch (input.Kind)
        {
            case InputKind.Step:
                return call => call.Step.to(float32);
            case InputKind.Batch or InputKind.Sample:
                return call => call.Data!(input).clone();
            case InputKind.Number:
                var number = _tensors.GetConstant(input);
                return _ => number;
        }

        var tensor = _tensors.File.Tensors[input.Name];
        if (tensor.Role == TensorRole.Trained && trains.Contains(tensor.Network))
        {
            var leaf = _tensors.GetGroup(tensor.Name).Leaves[tensor.Name];
            return _ => leaf;
        }

        var stored = tensor.Role == TensorRole.Constant ? _tensors.GetConstant(input) : _tensors.GetStored(tensor.Name);
        if (tensor.Role == TensorRole.PerShard)
        {
            return call => stored.select(0, call.Shard).to(tensor.Type, copy: true);
        }

        return isWritten || stored.dtype != tensor.Type ? _ => stored.to(tensor.Type, copy: true) : _ => stored;
    }
}
