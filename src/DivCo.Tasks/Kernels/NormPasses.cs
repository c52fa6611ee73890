using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics.X86;
using static System.Runtime.CompilerServices.MethodImplOptions;

namespace DivCo.Tasks.Kernels;

/// <summary>A norm and its activation for each channel: z = (x - mean) * gain + shift, and y = z if z is positive, or slope * z otherwise.</summary>
internal readonly unsafe struct ChannelNorms(float* means, float* gains, float* shifts, float slope)
{
    public float* Means { get; } = means;

    public float* Gains { get; } = gains;

    public float* Shifts { get; } = shifts;

    public float Slope { get; } = slope;
}

/// <summary>
/// The passes of a norm over some pixels [pixels, channels]. Each takes a <i>run</i> of a few pixels at a time, and within it one vector of
/// channels after the other. Arrays with a value for each channel must have room for whole cache lines.
/// </summary>
internal static unsafe class NormPasses<T>
    where T : unmanaged, ILanes<T>
{
    /// <summary>
    /// Computes the mean of each channel, and the sum of the squared deviations from it. It measures each run by itself, and joins the runs as Chan,
    /// Golub and LeVeque do (1979). So it reads the memory once, and loses no digits to a large mean.
    /// </summary>
    /// <param name="results">Zeros. The first plane gets the means, and the second the squares.</param>
    [MethodImpl(AggressiveOptimization)]
    public static void Measure(float* x, int pixels, int channels, Planes results)
    {
        var run = CountRunPixels(channels);
        for (var done = 0; done < pixels; done += run, x += run * channels)
        {
            var count = Math.Min(run, pixels - done);
            var share = (float)count / (done + count);
            for (var channel = 0; channel < channels; channel += T.Count)
            {
                var lanes = channels - channel;
                T sum = default;
                for (nint at = channel; at < count * channels; at += channels)
                {
                    Sse.Prefetch0(x + at + (2 * run * channels));
                    sum += T.Load(x + at, lanes);
                }

                var mean = 1f / count * sum;
                T squares = default;
                for (nint at = channel; at < count * channels; at += channels)
                {
                    var deviation = T.Load(x + at, lanes) - mean;
                    T.AddProduct(ref squares, deviation, deviation);
                }

                var allMeans = results.Pick(0).Start + channel;
                var allSquares = results.Pick(1).Start + channel;
                var change = mean - T.Load(allMeans);
                (T.Load(allMeans) + (share * change)).Store(allMeans);
                (T.Load(allSquares) + squares + (done * share * change * change)).Store(allSquares);
            }
        }
    }

    [MethodImpl(AggressiveOptimization)]
    public static void Apply(float* x, float* y, int pixels, int channels, ChannelNorms norms)
    {
        var run = CountRunPixels(channels);
        for (var done = 0; done < pixels; done += run, x += run * channels, y += run * channels)
        {
            var length = Math.Min(run, pixels - done) * channels;
            for (var channel = 0; channel < channels; channel += T.Count)
            {
                var lanes = channels - channel;
                var norm = new Norm(norms, channel);
                for (nint at = channel; at < length; at += channels)
                {
                    Sse.Prefetch0(x + at + (2 * run * channels));
                    Sse.Prefetch0(y + at + (2 * run * channels));
                    var z = norm.Scale(T.Load(x + at, lanes) - norm.Mean);
                    norm.Leak(z, z).Store(y + at, lanes);
                }
            }
        }
    }

    /// <summary>Adds up the gradient of z, and its products with x - mean.</summary>
    /// <param name="gradient">The gradient of y.</param>
    /// <param name="results">Zeros. The first plane gets the sums, and the second the products.</param>
    [MethodImpl(AggressiveOptimization)]
    public static void SumGradient(
        float* x,
        float* gradient,
        int pixels,
        int channels,
        ChannelNorms norms,
        Planes results
    )
    {
        var run = CountRunPixels(channels);
        for (var done = 0; done < pixels; done += run, x += run * channels, gradient += run * channels)
        {
            var length = Math.Min(run, pixels - done) * channels;
            for (var channel = 0; channel < channels; channel += T.Count)
            {
                var lanes = channels - channel;
                var norm = new Norm(norms, channel);
                T sum = default;
                T products = default;
                for (nint at = channel; at < length; at += channels)
                {
                    Sse.Prefetch0(x + at + (2 * run * channels));
                    Sse.Prefetch0(gradient + at + (2 * run * channels));
                    var deviation = T.Load(x + at, lanes) - norm.Mean;
                    var ofZ = norm.Leak(norm.Scale(deviation), T.Load(gradient + at, lanes));
                    sum += ofZ;
                    T.AddProduct(ref products, ofZ, deviation);
                }

                var allSums = results.Pick(0).Start + channel;
                var allProducts = results.Pick(1).Start + channel;
                (T.Load(allSums) + sum).Store(allSums);
                (T.Load(allProducts) + products).Store(allProducts);
            }
        }
    }

    /// <summary>Computes the gradient of x: gain * (gradient of z) + offset + factor * (x - mean).</summary>
    /// <param name="terms">The first plane has the offsets, and the second the factors.</param>
    [MethodImpl(AggressiveOptimization)]
    public static void ApplyGradient(
        float* x,
        float* gradient,
        float* result,
        int pixels,
        int channels,
        ChannelNorms norms,
        Planes terms
    )
    {
        var run = CountRunPixels(channels);
        for (nint done = 0, start = 0; done < pixels; done += run, start += run * channels)
        {
            var end = start + (Math.Min(run, pixels - done) * channels);
            for (var channel = 0; channel < channels; channel += T.Count)
            {
                var lanes = channels - channel;
                var norm = new Norm(norms, channel);
                var offset = T.Load(terms.Pick(0).Start + channel);
                var factor = T.Load(terms.Pick(1).Start + channel);
                for (var at = start + channel; at < end; at += channels)
                {
                    Sse.Prefetch0(x + at + (2 * run * channels));
                    Sse.Prefetch0(gradient + at + (2 * run * channels));
                    Sse.Prefetch0(result + at + (2 * run * channels));
                    var deviation = T.Load(x + at, lanes) - norm.Mean;
                    var sum = offset;
                    T.AddProduct(ref sum, factor, deviation);
                    T.AddProduct(ref sum, norm.Gain, norm.Leak(norm.Scale(deviation), T.Load(gradient + at, lanes)));
                    sum.Store(result + at, lanes);
                }
            }
        }
    }

    private static int CountRunPixels(int channels) => Math.Clamp(512 / channels, 4, 32);

    /// <summary>One vector of <see cref="ChannelNorms"/>.</summary>
    [method: MethodImpl(AggressiveInlining)]
    private readonly struct Norm(ChannelNorms norms, int channel)
    {
        private readonly T _shift = T.Load(norms.Shifts + channel);
        private readonly T _slope = T.Repeat(norms.Slope);

        public T Mean { get; } = T.Load(norms.Means + channel);

        public T Gain { get; } = T.Load(norms.Gains + channel);

        /// <summary>Returns z.</summary>
        [MethodImpl(AggressiveInlining)]
        public T Scale(T deviation)
        {
            var z = _shift;
            T.AddProduct(ref z, deviation, Gain);
            return z;
        }

        /// <summary>Multiplies a value by the activation's slope at z.</summary>
        [MethodImpl(AggressiveInlining)]
        public T Leak(T z, T value) => T.IfPositive(z, value, _slope * value);
    }
}
