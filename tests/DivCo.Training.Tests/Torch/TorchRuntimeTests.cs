using DivCo.Tasks.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Torch;

public sealed class TorchRuntimeTests
{
    [Fact]
    public void Torch_computes_on_one_thread()
    {
        Assert.Equal(3f, torch.ones(3).sum().item<float>());
        Assert.Equal(1, torch.get_num_threads());
    }

    [Fact]
    public void Further_threads_belong_only_to_the_device_that_asks_for_them()
    {
        List<int> counts = [];
        RunOnNewThread(() =>
        {
            using (CpuThreads.Use(3))
            {
                counts.Add(get_num_threads());
                RunOnNewThread(() => counts.Add(get_num_threads()));
                RunOnNewThread(TorchRuntime.EnterThread);
                counts.Add(get_num_threads());
            }

            counts.Add(get_num_threads());
        });
        Assert.Equal([3, 1, 3, 1], counts);

        static void RunOnNewThread(ThreadStart action)
        {
            var thread = new Thread(action);
            thread.Start();
            thread.Join();
        }
    }

    [Fact]
    public void The_hardware_class_names_what_bits_depend_on()
    {
        Assert.Contains("libtorch 2.", ComputeDevice.Cpu.HardwareClass, StringComparison.Ordinal);
        Assert.Contains("libc 2.", ComputeDevice.Cpu.HardwareClass, StringComparison.Ordinal);
        Assert.Contains("avx2", ComputeDevice.Cpu.HardwareClass, StringComparison.Ordinal);
    }

    [Fact]
    public unsafe void Algorithms_are_deterministic()
    {
        var context = ((delegate* unmanaged<nint>)LibTorch.Symbol("_ZN2at13globalContextEv"))();
        Assert.Equal(
            1,
            ((delegate* unmanaged<nint, byte>)LibTorch.Symbol("_ZNK2at7Context23deterministicAlgorithmsEv"))(context)
        );
    }

    // Results must be right for any cache size that the machine reports.
    [Theory]
    [InlineData(1, 1)]
    [InlineData(14, 8)]
    [InlineData(110, 12)]
    public void Convolutions_are_right_for_any_number_of_channels(int channels, int maps)
    {
        using var scope = NewDisposeScope();
        var images = nn
            .functional.conv_transpose2d(ones(2, channels, 1, 1), ones(channels, maps, 4, 4))
            .requires_grad_();
        var sums = nn.functional.conv2d(images, ones(channels, maps, 4, 4));
        autograd.backward([sums.sum()], inputs: [images]);
        Assert.All(ComputeDevice.Read<float>(images.detach()).Concat(ComputeDevice.Read<float>(images.grad!)), value =>
            Assert.Equal(channels, value)
        );
        Assert.All(ComputeDevice.Read<float>(sums.detach()), value => Assert.Equal(channels * maps * 16, value));
    }
}
