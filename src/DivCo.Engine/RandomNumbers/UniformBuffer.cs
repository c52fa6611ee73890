using System.Buffers;

namespace DivCo.Engine.RandomNumbers;

/// <summary>The uniform numbers for one vector, in an array rented from the array pool. Dispose this object to return the array.</summary>
public readonly ref struct UniformBuffer
{
    private readonly double[] _rented;

    public UniformBuffer(PhiloxSequence stream, int time, int sample, int index, int length)
    {
        _rented = ArrayPool<double>.Shared.Rent(length);
        stream.Uniforms(checked((uint)time), checked((uint)sample), checked((uint)index), _rented.AsSpan(0, length));
        Values = _rented.AsSpan(0, length);
    }

    public ReadOnlySpan<double> Values { get; }

    public void Dispose() => ArrayPool<double>.Shared.Return(_rented);
}
