using System.Runtime.InteropServices;
using DivCo.Platform;
using DivCo.Tasks.Torch;
using DivCo.TestNetworks;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Tests our replacement for <c>autograd.grad</c>. <see cref="OwnLossTests"/> has the mistakes that users make with it.</summary>
[Collection(nameof(OwnTrials))]
public sealed class ScriptedGradTests
{
    [Fact]
    public void First_and_second_derivatives_have_the_bits_and_layouts_of_the_original()
    {
        using var scope = NewDisposeScope();
        var judge = new Judge(classes: 2, channels: 1, imageSize: 32);
        var images = randn(2, 1, 32, 32, requires_grad: true);
        Tensor[] expected;
        try
        {
            typeof(autograd).GetField("GradReplacement")!.SetValue(null, (nint)0);
            expected = Differentiate();
        }
        finally
        {
            ScriptedGrad.Install();
        }

        // TorchScript optimises a function after its first calls.
        for (var round = 0; round < 3; round++)
        {
            var actual = Differentiate();
            Assert.Equal(expected.Select(one => one.stride()), actual.Select(one => one.stride()));
            Assert.Equal(expected.Select(ReadBits), actual.Select(ReadBits));
        }

        Assert.Null(images.grad);

        Tensor[] Differentiate()
        {
            var (logits, features) = judge.call(images, arange(2));
            Tensor[] outputs = [logits, features.sum()];
            Tensor[] slopes = [logits.cos(), tensor(2f)];
            var first = autograd.grad(outputs, [images, features], slopes, retain_graph: true, create_graph: true);
            return [.. first, .. autograd.grad([first[0].square().sum()], [.. judge.parameters()])];
        }

        static int[] ReadBits(Tensor values) =>
            Array.ConvertAll(ComputeDevice.Read<float>(values.detach().contiguous()), BitConverter.SingleToInt32Bits);
    }

    [Fact]
    public void An_unused_input_gets_an_invalid_tensor_if_it_is_allowed()
    {
        using var scope = NewDisposeScope();
        var used = tensor(3f, requires_grad: true);
        var gradients = autograd.grad([used * used], [tensor(1f, requires_grad: true), used], allow_unused: true);
        Assert.True(gradients[0].IsInvalid);
        Assert.Equal(6, gradients[1].item<float>());
    }

    [Fact]
    public void A_lack_of_memory_is_recognised()
    {
        using var scope = NewDisposeScope();
        var input = ones(1, requires_grad: true);
        var output = input.expand(1L << 50).select(0, 0);
        var error = Assert.Throws<ExternalException>(() => autograd.grad([output], [input]));
        Assert.NotNull(TorchError.FindOutOfMemory(error));
    }
}
