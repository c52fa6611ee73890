using TorchSharp;

namespace DivCo.Tasks.Torch;

/// <summary>
/// Makes the random numbers of code that uses libtorch's own generators, such as dropout, depend only on a seed. These generators belong to the whole
/// process, so the threads take turns.
/// </summary>
internal static class SeededNoise
{
    private static readonly Lock _turn = new();

    /// <summary>Runs code whose random numbers follow from a seed. It must not wait for another thread.</summary>
    public static T Run<T>(ulong seed, ComputeDevice device, Func<T> draw)
    {
        lock (_turn)
        {
            torch.random.manual_seed((long)seed).Dispose();
            if (device.Gpu is not null)
            {
                torch.cuda.manual_seed_all((long)seed);
            }

            return draw();
        }
    }

    /// <summary>Runs code on the CPU, and returns true if it has drawn random numbers.</summary>
    public static bool IsDrawnBy(Action work) => Run(seed: 0, ComputeDevice.Cpu, () =>
        {
            using var generator = torch.Generator.Default;
            using var before = generator.get_state();
            work();
            using var after = generator.get_state();
            return !before.Equals(after);
        });
}
