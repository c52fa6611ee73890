using System.Runtime.CompilerServices;

namespace DivCo.Tasks.Kernels;

/// <summary>Matrices of one size at equal distances. The values of a row are adjacent.</summary>
/// <param name="plane">Distance between two matrices.</param>
/// <param name="row">Distance between two rows.</param>
internal readonly unsafe struct Planes(float* start, nint plane, nint row)
{
    public float* Start { get; } = start;

    public nint Plane { get; } = plane;

    public nint Row { get; } = row;

    /// <summary>Returns the matrices without their first rows and columns.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public Planes From(nint row, nint column) => new(Start + (row * Row) + column, Plane, Row);

    /// <summary>Returns every so many matrices, beginning with one of them.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public Planes Pick(nint first, nint every = 1) => new(Start + (first * Plane), every * Plane, Row);
}
