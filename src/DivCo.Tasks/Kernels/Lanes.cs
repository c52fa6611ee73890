using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;
using static System.Runtime.CompilerServices.MethodImplOptions;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// A vector register of float32 numbers. No operation combines two lanes, so a routine gives the same bits with every width.
/// </summary>
internal unsafe interface ILanes<T>
    where T : unmanaged, ILanes<T>
{
    static abstract int Count { get; }

    /// <summary>Number of vectors in a row of the block that a matrix product keeps in registers.</summary>
    static abstract int BlockVectors { get; }

    static abstract T operator +(T left, T right);

    static abstract T operator -(T left, T right);

    static abstract T operator *(T left, T right);

    static abstract T operator *(float left, T right);

    static abstract T Repeat(float value);

    static abstract T Load(float* address);

    /// <summary>Reads only the first lanes from memory. The others are 0.</summary>
    static abstract T Load(float* address, int count);

    /// <summary>Adds left * right to a sum, with one rounding. If it returned a new vector, the compiler would spill sums to memory.</summary>
    static abstract void AddProduct(ref T sum, T left, T right);

    /// <summary>Returns <paramref name="value"/> where <paramref name="sign"/> is positive, and <paramref name="otherwise"/> elsewhere.</summary>
    static abstract T IfPositive(T sign, T value, T otherwise);

    void Store(float* address);

    /// <summary>Writes only the first lanes to memory.</summary>
    void Store(float* address, int count);
}

internal unsafe struct Avx2Lanes(Vector256<float> values) : ILanes<Avx2Lanes>
{
    private Vector256<float> _values = values;

    public static bool IsSupported => Avx2.IsSupported && Fma.IsSupported;

    public static int Count => 8;

    public static int BlockVectors => 2;

    [MethodImpl(AggressiveInlining)]
    public static Avx2Lanes operator +(Avx2Lanes left, Avx2Lanes right) => new(left._values + right._values);

    [MethodImpl(AggressiveInlining)]
    public static Avx2Lanes operator -(Avx2Lanes left, Avx2Lanes right) => new(left._values - right._values);

    [MethodImpl(AggressiveInlining)]
    public static Avx2Lanes operator *(Avx2Lanes left, Avx2Lanes right) => new(left._values * right._values);

    [MethodImpl(AggressiveInlining)]
    public static Avx2Lanes operator *(float left, Avx2Lanes right) => new(right._values * left);

    [MethodImpl(AggressiveInlining)]
    public static Avx2Lanes Repeat(float value) => new(Vector256.Create(value));

    [MethodImpl(AggressiveInlining)]
    public static Avx2Lanes Load(float* address) => new(Avx.LoadVector256(address));

    [MethodImpl(AggressiveInlining)]
    public static Avx2Lanes Load(float* address, int count) =>
        new(count >= Count ? Avx.LoadVector256(address) : Avx.MaskLoad(address, Mask(count)));

    [MethodImpl(AggressiveInlining)]
    public static void AddProduct(ref Avx2Lanes sum, Avx2Lanes left, Avx2Lanes right) =>
        sum._values = Fma.MultiplyAdd(left._values, right._values, sum._values);

    [MethodImpl(AggressiveInlining)]
    public static Avx2Lanes IfPositive(Avx2Lanes sign, Avx2Lanes value, Avx2Lanes otherwise) =>
        new(Avx.BlendVariable(otherwise._values, value._values, Vector256.GreaterThan(sign._values, default)));

    [MethodImpl(AggressiveInlining)]
    public readonly void Store(float* address) => Avx.Store(address, _values);

    [MethodImpl(AggressiveInlining)]
    public readonly void Store(float* address, int count)
    {
        if (count >= Count)
        {
            Avx.Store(address, _values);
            return;
        }

        // On AMD's processors, a store with a mask takes as long as a dozen plain ones.
        var rest = _values.GetLower();
        if ((count & 4) != 0)
        {
            Sse.Store(address, rest);
            rest = _values.GetUpper();
            address += 4;
        }

        if ((count & 2) != 0)
        {
            Sse.StoreLow(address, rest);
            rest = Sse.MoveHighToLow(rest, rest);
            address += 2;
        }

        if ((count & 1) != 0)
        {
            Sse.StoreScalar(address, rest);
        }
    }

    [MethodImpl(AggressiveInlining)]
    private static Vector256<float> Mask(int count) =>
        Vector256.LessThan(Vector256<int>.Indices, Vector256.Create(count)).AsSingle();
}

internal unsafe struct Avx512Lanes(Vector512<float> values) : ILanes<Avx512Lanes>
{
    private Vector512<float> _values = values;

    public static bool IsSupported => Avx512F.IsSupported;

    public static int Count => 16;

    public static int BlockVectors => 4;

    [MethodImpl(AggressiveInlining)]
    public static Avx512Lanes operator +(Avx512Lanes left, Avx512Lanes right) => new(left._values + right._values);

    [MethodImpl(AggressiveInlining)]
    public static Avx512Lanes operator -(Avx512Lanes left, Avx512Lanes right) => new(left._values - right._values);

    [MethodImpl(AggressiveInlining)]
    public static Avx512Lanes operator *(Avx512Lanes left, Avx512Lanes right) => new(left._values * right._values);

    [MethodImpl(AggressiveInlining)]
    public static Avx512Lanes operator *(float left, Avx512Lanes right) => new(right._values * left);

    [MethodImpl(AggressiveInlining)]
    public static Avx512Lanes Repeat(float value) => new(Vector512.Create(value));

    [MethodImpl(AggressiveInlining)]
    public static Avx512Lanes Load(float* address) => new(Avx512F.LoadVector512(address));

    [MethodImpl(AggressiveInlining)]
    public static Avx512Lanes Load(float* address, int count) =>
        new(count >= Count ? Avx512F.LoadVector512(address) : Avx512F.MaskLoad(address, Mask(count), default));

    [MethodImpl(AggressiveInlining)]
    public static void AddProduct(ref Avx512Lanes sum, Avx512Lanes left, Avx512Lanes right) =>
        sum._values = Avx512F.FusedMultiplyAdd(left._values, right._values, sum._values);

    [MethodImpl(AggressiveInlining)]
    public static Avx512Lanes IfPositive(Avx512Lanes sign, Avx512Lanes value, Avx512Lanes otherwise) =>
        new(Avx512F.BlendVariable(otherwise._values, value._values, Vector512.GreaterThan(sign._values, default)));

    [MethodImpl(AggressiveInlining)]
    public readonly void Store(float* address) => Avx512F.Store(address, _values);

    [MethodImpl(AggressiveInlining)]
    public readonly void Store(float* address, int count)
    {
        if (count >= Count)
        {
            Avx512F.Store(address, _values);
        }
        else
        {
            Avx512F.MaskStore(address, Mask(count), _values);
        }
    }

    [MethodImpl(AggressiveInlining)]
    private static Vector512<float> Mask(int count) =>
        Vector512.LessThan(Vector512<int>.Indices, Vector512.Create(count)).AsSingle();
}
