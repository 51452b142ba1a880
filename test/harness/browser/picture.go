package browser

import (
	"bytes"
	"cmp"
	"fmt"
	bitmap "image"
	"image/color"
	"image/png"
	"maps"
	"os"
	"slices"
)

// ShrinkPicture rewrites a PNG file with its 256 most frequent colours. A screenshot then has less than
// half the size, which matters because git keeps every version of it.
func ShrinkPicture(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	original, err := png.Decode(bytes.NewReader(content))
	if err != nil {
		return fmt.Errorf("decode %s: %w", path, err)
	}
	bounds := original.Bounds()
	small := bitmap.NewPaletted(bounds, frequentColors(original))
	for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
		for x := bounds.Min.X; x < bounds.Max.X; x++ {
			small.Set(x, y, original.At(x, y))
		}
	}
	var encoded bytes.Buffer
	encoder := png.Encoder{CompressionLevel: png.BestCompression}
	if err := encoder.Encode(&encoded, small); err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	return os.WriteFile(path, encoded.Bytes(), 0o644)
}

func frequentColors(picture bitmap.Image) color.Palette {
	const paletteSize = 256
	pixels := map[color.Color]int{}
	bounds := picture.Bounds()
	for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
		for x := bounds.Min.X; x < bounds.Max.X; x++ {
			pixels[picture.At(x, y)]++
		}
	}
	colors := slices.SortedFunc(maps.Keys(pixels), func(a, b color.Color) int { return cmp.Compare(pixels[b], pixels[a]) })
	return colors[:min(len(colors), paletteSize)]
}
